#include "engine/edit.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <nlohmann/json.hpp>
#include <sstream>
#include <utility>
#include <vector>

#include "base/base64.h"
#include "base/files.h"
#include "base/status.h"
#include "bundle/reissue.h"
#include "bundle/variables.h"
#include "engine/splice.h"
#include "kube/object.h"
#include "kube/yaml_text.h"
#include "yaml/yaml.h"

namespace engine {
namespace {

using nlohmann::json;

// The list under a key; nullptr if there is none.
json* ListAt(json& map, const char* key) {
  return map.is_object() && map.contains(key) && map[key].is_array() ? &map[key] : nullptr;
}

void RemoveFlag(const std::string& flag, json* words) {
  json kept = json::array();
  for (size_t i = 0; i < words->size(); ++i) {
    const json& word = (*words)[i];
    if (word == flag) {
      // A boolean flag has no value after it.
      const json next = i + 1 < words->size() ? (*words)[i + 1] : json();
      if (!next.is_string() || !next.get<std::string>().starts_with('-')) ++i;
    } else if (!word.is_string() || !word.get<std::string>().starts_with(flag + "=")) {
      kept.push_back(word);
    }
  }
  *words = kept;
}

absl::StatusOr<std::string> ManifestWithFlags(const std::string& text,
                                              const std::map<std::string, std::string>& flags) {
  ASSIGN_OR_RETURN(json pod, ParseDocument(text));
  json* const containers = ListAt(pod["spec"], "containers");
  for (size_t i = 0; containers != nullptr && i < containers->size(); ++i) {
    json* const command = ListAt((*containers)[i], "command");
    json* const args = ListAt((*containers)[i], "args");
    const auto is_server = [](const json& word) {
      const std::string name = word.is_string() ? base::BaseName(word.get<std::string>()) : "";
      return name == "etcd" || name == "engram";
    };
    if (command == nullptr || std::none_of(command->begin(), command->end(), is_server)) continue;
    for (const auto& [name, value] : flags) {
      RemoveFlag("--" + name, command);
      if (args != nullptr) RemoveFlag("--" + name, args);
      (args != nullptr ? args : command)->push_back(fmt::format("--{}={}", name, value));
    }
    // The server refuses a flag whose variable is set too.
    if (json* const env = ListAt((*containers)[i], "env")) {
      std::erase_if(env->get_ref<json::array_t&>(), [&](const json& variable) {
        return flags.contains(bundle::FlagOfVariable(kube::TextAt(variable, "name")));
      });
    }
    return DocumentText(pod, text);
  }
  return absl::FailedPreconditionError("no container's command is etcd or engram");
}

std::string WithSetting(std::string text, const std::string& setting, const std::string& value) {
  const std::vector<bundle::Assignment> all = bundle::ParseEnvironmentFile(text);
  for (auto one = all.rbegin(); one != all.rend(); ++one) {
    if (one->name == setting) text.erase(one->begin, one->end - one->begin);
  }
  while (!text.ends_with('\n') || text.ends_with("\\\n")) text += '\n';
  text += setting + "=\"";
  for (const char c : value) {
    if (std::string_view("\"\\`$").find(c) != std::string_view::npos) text += '\\';
    text += c;
  }
  text += "\"\n";
  return text;
}

std::string SettingsWithFlags(std::string text, const std::map<std::string, std::string>& flags) {
  for (const auto& [name, value] : flags) {
    std::string setting = "ETCD_" + name;
    for (char& c : setting) c = c == '-' ? '_' : static_cast<char>(std::toupper(c));
    text = WithSetting(std::move(text), setting, value);
  }
  return text;
}

bool IsPartOfAddress(char c) {
  return std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '.' || c == '-';
}

std::vector<std::string> AuthoritiesIn(const FileSet& files) {
  std::vector<std::string> authorities;
  for (const auto& [path, file] : files) {
    if (!path.ends_with(".crt")) continue;
    const std::string key = ContentOf(files, path.substr(0, path.size() - 3) + "key");
    if (!key.empty()) authorities.push_back(ContentOf(files, path) + "\n" + key);
  }
  return authorities;
}

// The certificate may be the whole file, or be embedded in a kubeconfig.
absl::StatusOr<std::string> WithNewCertificate(const std::string& text,
                                               const bundle::Reissue& reissue) {
  constexpr std::string_view kEmbedded = "client-certificate-data: ";
  const size_t key = text.find(kEmbedded);
  if (key == std::string::npos) return bundle::ReissueCertificate(text, reissue);
  const size_t begin = key + kEmbedded.size();
  const size_t end = std::min(text.find('\n', begin), text.size());
  const auto pem = base::DecodeBase64(text.substr(begin, end - begin));
  if (!pem.has_value()) return text;
  ASSIGN_OR_RETURN(const std::string issued, bundle::ReissueCertificate(*pem, reissue));
  return text.substr(0, begin) + base::EncodeBase64(issued) + text.substr(end);
}

bool MayNameAddresses(const std::string& path) {
  return IsKubeletArguments(path) ||
         std::ranges::any_of(
             std::initializer_list<std::string_view>{".yaml", ".yml", ".json", ".conf", ".env"},
             [&](std::string_view ending) { return path.ends_with(ending); });
}

}  // namespace

absl::StatusOr<json> ParseDocument(std::string_view text) {
  ASSIGN_OR_RETURN(const std::vector<yaml::Value> documents, yaml::Parse(text));
  if (documents.size() != 1 || !documents.front().is_map()) {
    return absl::InvalidArgumentError("it is not one YAML map");
  }
  return kube::FromYaml(documents.front());
}

std::string DocumentText(const json& document, std::string_view like) {
  if (!like.starts_with('{')) return SplicedYaml(document, like);
  return document.dump(2, ' ', false, json::error_handler_t::replace) + "\n";
}

absl::StatusOr<std::string> WithFlags(const std::string& definition, Service service,
                                      const std::map<std::string, std::string>& flags) {
  if (service == Service::kUnit) return SettingsWithFlags(definition, flags);
  return ManifestWithFlags(definition, flags);
}

std::string WithAddresses(std::string_view text, const Renames& addresses) {
  std::string out;
  for (size_t at = 0; at < text.size();) {
    const auto begins_here = [&](const auto& address) {
      const size_t end = at + address.first.size();
      return end > at && text.substr(at).starts_with(address.first) &&
             (at == 0 || !IsPartOfAddress(text[at - 1])) &&
             (end == text.size() || !IsPartOfAddress(text[end]));
    };
    const auto found = std::ranges::find_if(addresses, begins_here);
    if (found == addresses.end()) {
      out += text[at++];
    } else {
      out += found->second;
      at += found->first.size();
    }
  }
  return out;
}

absl::StatusOr<FileSet> Readdress(FileSet files, const Move& move) {
  const Setup setup = SetupOf(files);
  Renames addresses = move.others;
  addresses.erase(move.from_address);
  bundle::Reissue reissue{.authorities = AuthoritiesIn(files), .now = move.now};
  if (move.from_address != move.to_address) {
    addresses[move.from_address] = reissue.names[move.from_address] = move.to_address;
  }
  if (move.from_name != move.to_name) {
    reissue.names[move.from_name] = move.to_name;
    reissue.names["system:node:" + move.from_name] = "system:node:" + move.to_name;
  }
  if (!reissue.names.empty()) {
    // The kubelet signs its serving certificate itself, and makes a new one.
    files.erase("/var/lib/kubelet/pki/kubelet.crt");
    files.erase("/var/lib/kubelet/pki/kubelet.key");
  }

  for (auto& [path, file] : files) {
    if (path == setup.keeper_config || move.present.contains(path)) continue;
    if (RunningPath(path) == setup.Definition())
      file.content = WithAddresses(file.content, move.urls);
    const auto issued = WithNewCertificate(file.content, reissue);
    if (!issued.ok()) return base::Annotate(issued.status(), path);
    file.content = MayNameAddresses(path) ? WithAddresses(*issued, addresses) : *issued;
    if (move.from_name == move.to_name) continue;
    if (IsKubeletArguments(path)) {
      file.content = WithAddresses(file.content, {{"--hostname-override=" + move.from_name,
                                                   "--hostname-override=" + move.to_name}});
    } else if (RunningPath(path) == setup.Definition()) {
      // The server checks that --initial-cluster has its name, if it has no data.
      const std::string own = setup.member.peer_urls.empty() ? "" : setup.member.peer_urls.front();
      const std::string urls = WithAddresses(WithAddresses(own, move.urls), addresses);
      const auto named = WithFlags(file.content, setup.service,
                                   {{"name", move.to_name},
                                    {"initial-cluster", move.to_name + "=" + urls},
                                    {"initial-cluster-state", "existing"}});
      if (!named.ok()) return base::Annotate(named.status(), path);
      file.content = *named;
    }
  }
  return files;
}

absl::StatusOr<std::string> Renewed(const FileSet& files, const std::string& path,
                                    base::Duration now) {
  return WithNewCertificate(ContentOf(files, path),
                            {.authorities = AuthoritiesIn(files), .now = now, .renew = true});
}

std::string WithExtraArgumentsOf(const std::string& own, const std::string& other) {
  const std::string setting = "KUBELET_EXTRA_ARGS";
  const auto arguments_in = [&](const std::string& text) {
    std::string last;
    for (const bundle::Assignment& one : bundle::ParseEnvironmentFile(text)) {
      if (one.name == setting) last = one.value;
    }
    return last;
  };
  std::set<std::string> set;
  std::istringstream own_words(arguments_in(own)), other_words(arguments_in(other));
  for (std::string word; own_words >> word;) set.insert(word.substr(0, word.find('=')));
  std::string added, flag;
  for (std::string word; other_words >> word;) {
    if (word.starts_with('-')) flag = word.substr(0, word.find('='));
    if (!set.contains(flag)) added += word + " ";
  }
  return added.empty() ? own : WithSetting(own, setting, added + arguments_in(own));
}

bool DropProviderId(FileSet* files) {
  bool dropped = false;
  for (auto& [path, file] : *files) {
    std::string& text = file.content;
    const bool flags = IsKubeletArguments(path);
    if (!flags && base::DirName(path) != base::DirName(kKubeletConfig)) continue;
    const std::string_view name = flags ? "--provider-id" : "\nproviderID:";
    for (size_t at = text.find(name); at != std::string::npos; at = text.find(name)) {
      text.erase(at, text.find_first_of(flags ? " \"'\n" : "\n", at + name.size() + 1) - at);
      dropped = true;
    }
  }
  return dropped;
}

}  // namespace engine
