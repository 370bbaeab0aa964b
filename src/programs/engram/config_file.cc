// --config-file: from a YAML document to a Config, through the table of flags.
#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/go_text.h"
#include "base/status.h"
#include "experimental_flags.h"
#include "flags.h"
#include "yaml_document.h"

namespace engram {
namespace {

using YamlKind = YamlNode::Kind;

// The one setting that has a key and no flag.
constexpr std::string_view kClientAllowedCnKey = "client-transport-security.allowed-cn";

std::string Lower(std::string text) {
  for (char& c : text) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return text;
}

absl::Status InvalidFile(const std::string& text) { return absl::InvalidArgumentError(text); }

std::string_view KeyOf(const Flag& flag) { return flag.key.empty() ? flag.name : flag.key; }

bool IsSetting(std::string_view key) {
  return key == kClientAllowedCnKey ||
         std::any_of(Flags().begin(), Flags().end(),
                     [&](const Flag& flag) { return flag.key != "-" && KeyOf(flag) == key; });
}

bool IsSection(const std::string& key) {
  return std::any_of(Flags().begin(), Flags().end(),
                     [&](const Flag& flag) { return flag.key.starts_with(key + "."); });
}

// The values of a file by their dotted keys in lower case.
using Settings = std::map<std::string, const YamlNode*, std::less<>>;

// Keys match in any case. Of two spellings the one that sorts last wins, as in etcd.
absl::Status CollectSettings(const YamlNode& map, const std::string& prefix, Settings* settings,
                             std::vector<std::string>* warnings) {
  for (const auto& [name, value] : map.entries) {
    const std::string key = prefix + Lower(name);
    const bool one_part = name.find('.') == std::string::npos;
    if (one_part && IsSetting(key)) {
      if (value->kind != YamlKind::kNull) (*settings)[key] = value;
    } else if (one_part && IsSection(key)) {
      if (value->kind == YamlKind::kNull) continue;
      if (value->kind != YamlKind::kMap)
        return InvalidFile(fmt::format("invalid {} (line {}: expected a map)", key, value->line));
      RETURN_IF_ERROR(CollectSettings(*value, key + ".", settings, warnings));
    } else {
      warnings->push_back(fmt::format("line {}: unknown key {} is ignored", value->line,
                                      base::GoQuote(prefix + name)));
    }
  }
  return absl::OkStatus();
}

std::string_view GoType(FlagType type) {
  switch (type) {
    case FlagType::kBool:
      return "bool";
    case FlagType::kInt:
      return "int64";
    case FlagType::kUint:
      return "uint";
    case FlagType::kUint32:
      return "uint32";
    case FlagType::kDuration:
      return "time.Duration";
    default:
      return "string";
  }
}

// etcd's text, and the line.
absl::Status TypeError(const Flag& flag, const YamlNode& node) {
  std::string found = "string";
  if (node.kind == YamlKind::kSequence) {
    found = "array";
  } else if (node.kind == YamlKind::kMap) {
    found = "object";
  } else if (node.AsBool().has_value()) {
    found = "bool";
  } else if (const auto number = node.AsNumber()) {
    const bool numeric = GoType(flag.type) != "string" && flag.type != FlagType::kBool;
    found = numeric ? "number " + *number : "number";
  }
  return InvalidFile(
      fmt::format("error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {} into Go "
                  "struct field configYAML.Config.{} of type {} (line {})",
                  found, flag.name, GoType(flag.type), node.line));
}

// The value as the flag would take it on a command line; nothing if its type does not fit.
std::optional<std::string> FlagText(FlagType type, const YamlNode& node) {
  if (node.kind == YamlKind::kMap) return std::nullopt;
  if (node.kind == YamlKind::kSequence) {
    std::string text;
    for (const YamlNode* item : node.items) {
      if (item->kind != YamlKind::kScalar || text.size() > kYamlBytesMax) return std::nullopt;
      text += (text.empty() ? "" : ",") + item->text;
    }
    return text;
  }

  switch (type) {
    case FlagType::kInt:
    case FlagType::kUint:
    case FlagType::kUint32:
      return node.AsNumber().value_or(node.text);
    case FlagType::kDuration:
      if (const auto number = node.AsNumber(); number && base::ParseGoInt(*number))
        return *number + "ns";
      return std::nullopt;
    case FlagType::kBool: {
      if (node.quoted) return std::nullopt;
      const std::optional<bool> value =
          YamlNode{.kind = YamlKind::kScalar, .text = Lower(node.text)}.AsBool();
      return value.has_value() ? fmt::format("{}", *value) : node.text;
    }
    case FlagType::kString:
    case FlagType::kEnum:
      if (!node.quoted &&
          (base::ParseGoInt(node.text) || node.text == "true" || node.text == "false"))
        return std::nullopt;
      return node.text;
    default:
      return node.text;
  }
}

absl::Status SetFrom(const Flag& flag, const YamlNode& node, Config* config) {
  const std::optional<std::string> text = FlagText(flag.type, node);
  if (!text.has_value()) return TypeError(flag, node);
  if (text->empty() && (flag.type == FlagType::kEnum || flag.type == FlagType::kUrlList ||
                        flag.type == FlagType::kStringList))
    return absl::OkStatus();  // the default
  if (const absl::Status set = flag.set(*config, *text); !set.ok()) {
    if (flag.type == FlagType::kUrlList) {
      // etcd's texts name advertise-client-urls wrongly; tools match the words before the colon.
      const std::string_view name =
          flag.name == "advertise-client-urls" ? "advertise-peer-urls" : flag.name;
      return kPrintedError.On(
          InvalidFile(fmt::format("unexpected error setting up {}: {}", name, base::Message(set))));
    }
    if (flag.type == FlagType::kEnum && flag.name == "initial-cluster-state") {
      return InvalidFile(fmt::format("unexpected clusterState {}", base::GoQuote(*text)));
    }
    return flag.type == FlagType::kString ? set : TypeError(flag, node);
  }
  config->given[std::string(flag.name)] = true;
  return absl::OkStatus();
}

// A common name may contain commas, so a list of them does not go through its flag.
absl::Status SetCommonNames(const Settings& settings, std::string_view key,
                            TransportSecurity* tls) {
  const auto found = settings.find(key);
  if (found == settings.end()) return absl::OkStatus();
  const YamlNode& node = *found->second;
  const Flag flag{.name = key, .type = FlagType::kStringList};
  if (!FlagText(flag.type, node).has_value()) return TypeError(flag, node);
  if (node.kind == YamlKind::kSequence) {
    tls->allowed_cn.clear();
    for (const YamlNode* item : node.items) tls->allowed_cn.push_back(item->text);
  } else if (tls->allowed_cn.empty() && !node.text.empty()) {
    tls->allowed_cn = {node.text};
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status LoadConfigFile(std::string_view text, Config* config) {
  absl::StatusOr<YamlDocument> document = ParseYamlDocument(text);
  if (!document.ok()) {
    return InvalidFile(
        fmt::format("error converting YAML to JSON: yaml: {}", base::Message(document.status())));
  }
  const YamlNode& root = *document->root;
  if (root.kind != YamlKind::kMap && root.kind != YamlKind::kNull) {
    return InvalidFile(fmt::format(
        "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {} into Go value of "
        "type embed.configYAML (expected lines of \"key: value\")",
        root.kind == YamlKind::kSequence ? "array" : "string"));
  }

  *config = Config();
  config->file_warnings = std::move(document->warnings);
  Settings settings;
  RETURN_IF_ERROR(CollectSettings(root, "", &settings, &config->file_warnings));
  if (settings.empty()) config->file_warnings.emplace_back("nothing is set; all defaults are used");
  for (const Flag& flag : Flags()) {
    const auto found = settings.find(KeyOf(flag));
    if (found == settings.end()) continue;
    absl::Status set = SetFrom(flag, *found->second, config);
    if (set.ok()) continue;
    if (!flag.name.starts_with(kExperimentalPrefix)) return set;
    // etcd 3.7 starts with such a file, since it does not know the key.
    config->file_warnings.push_back(
        fmt::format("{} is ignored: {}", flag.name, base::Message(set)));
  }
  RETURN_IF_ERROR(SetCommonNames(settings, kClientAllowedCnKey, &config->client_tls));
  RETURN_IF_ERROR(
      SetCommonNames(settings, "peer-transport-security.allowed-cn", &config->peer_tls));

  if (config->self_signed_cert_validity == 0) config->self_signed_cert_validity = 1;
  // In a file, advertised URLs keep their default beside explicit listen URLs.
  config->given["advertise-client-urls"] = true;
  return absl::OkStatus();
}

}  // namespace engram
