#include "kube/yaml_text.h"

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string_view>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "text/escape.h"

namespace kube {
namespace {

// Valid in JSON, but line breaks or forbidden in YAML.
std::string EscapeForYaml(const std::string& text) {
  return absl::StrReplaceAll(text, {{"\x7f", "\\u007f"},
                                    {"\xc2\x85", "\\u0085"},
                                    {"\xe2\x80\xa8", "\\u2028"},
                                    {"\xe2\x80\xa9", "\\u2029"},
                                    {"\xef\xbb\xbf", "\\ufeff"},
                                    {"\xef\xbf\xbe", "\\ufffe"},
                                    {"\xef\xbf\xbf", "\\uffff"}});
}

// Whether a parser might take text that begins with a digit for a number or a timestamp.
bool MayBeNumeric(std::string_view text) {
  const bool address = text.find_first_not_of("0123456789./") == std::string_view::npos &&
                       std::count(text.begin(), text.end(), '.') == 3;
  const bool uid = text.size() == 36 && text[8] == '-' && text[13] == '-';
  return !address && !uid &&
         text.find_first_not_of("0123456789abcdefABCDEFxXoOtTzZ_.:+-, ") == std::string_view::npos;
}

bool CanBePlain(const std::string& text) {
  if (text.empty() || text.back() == ' ' || text.back() == ':' ||
      text.find(": ") != std::string::npos) {
    return false;
  }
  const bool tame = std::all_of(text.begin(), text.end(), [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
           std::string_view(" _./:@=+-,()").find(c) != std::string_view::npos;
  });
  if (!tame) return false;
  const auto first = static_cast<unsigned char>(text[0]);
  if (absl::ascii_isdigit(first)) return !MayBeNumeric(text);
  if (text.starts_with("--")) return text.size() > 2 && text[2] != '-' && text[2] != ' ';
  if (!absl::ascii_isalpha(first) && first != '/' && first != '(') return false;
  const std::string lower = absl::AsciiStrToLower(text);
  for (const char* word : {"y", "n", "yes", "no", "on", "off", "true", "false", "null"}) {
    if (lower == word) return false;
  }
  return true;
}

std::string InlineString(const std::string& text) {
  if (CanBePlain(text)) return text;
  return EscapeForYaml(text::EscapeJson(
      nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)));
}

bool CanBeBlock(const std::string& text) {
  return text.find('\n') != std::string::npos && text[0] != ' ' && text[0] != '\n' &&
         text.back() != ' ' && !text.ends_with("\n\n") && !text.ends_with(" \n") &&
         text::EscapeLines(text) == text && EscapeForYaml(text) == text;
}

// Appends a scalar or an empty container, and the end of its line.
void AppendLeaf(const nlohmann::json& value, size_t indent, std::string* out) {
  if (!value.is_string()) {
    std::string text = value.dump();
    // YAML 1.1 takes 1e+30 for a string.
    if (value.is_number_float() && text.find('.') == std::string::npos) {
      text.insert(std::min(text.find('e'), text.size()), ".0");
    }
    *out += text + "\n";
    return;
  }
  const auto& text = value.get_ref<const std::string&>();
  if (!CanBeBlock(text)) {
    *out += InlineString(text) + "\n";
    return;
  }
  *out += text.back() == '\n' ? "|\n" : "|-\n";
  for (size_t begin = 0; begin < text.size();) {
    const size_t end = std::min(text.find('\n', begin), text.size());
    if (end > begin) out->append(indent, ' ').append(text, begin, end - begin);
    out->push_back('\n');
    begin = end + 1;
  }
}

bool IsLeaf(const nlohmann::json& value) { return !value.is_structured() || value.empty(); }

// Appends the lines of a container. The first line is indented already.
void AppendContainer(const nlohmann::json& container, size_t indent, std::string* out) {
  constexpr size_t kImplicitKeyBytesMax = 1000;
  for (auto item = container.begin(); item != container.end(); ++item) {
    if (item != container.begin()) out->append(indent, ' ');
    if (container.is_array()) {
      *out += "-";
    } else if (const std::string key = InlineString(item.key());
               key.size() > kImplicitKeyBytesMax) {
      *out += "? " + key + "\n" + std::string(indent, ' ') + ":";
    } else {
      *out += key + ":";
    }

    if (IsLeaf(*item)) {
      *out += " ";
      AppendLeaf(*item, indent + 2, out);
      continue;
    }
    const size_t inner = container.is_object() && item->is_array() ? indent : indent + 2;
    *out += container.is_array() ? " " : "\n" + std::string(inner, ' ');
    AppendContainer(*item, inner, out);
  }
}

nlohmann::json FromPlainScalar(const std::string& text) {
  int64_t number = 0;
  const char* const end = text.data() + text.size();
  const auto read = std::from_chars(text.data(), end, number, text.starts_with('0') ? 8 : 10);
  if (read.ec == std::errc() && read.ptr == end) return number;
  nlohmann::json typed = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (typed.is_number() || typed.is_boolean()) return typed;
  return text;
}

}  // namespace

std::string ToYaml(const nlohmann::json& json) {
  std::string out;
  if (IsLeaf(json)) {
    AppendLeaf(json, 2, &out);
  } else {
    AppendContainer(json, 0, &out);
  }
  return out;
}

nlohmann::json FromYaml(const yaml::Value& value) {
  if (value.is_null()) return nullptr;
  if (value.is_scalar())
    return value.quoted ? nlohmann::json(value.text) : FromPlainScalar(value.text);
  nlohmann::json out = value.is_map() ? nlohmann::json::object() : nlohmann::json::array();
  for (size_t i = 0; i < value.items.size(); ++i) {
    (value.is_map() ? out[value.keys[i]] : out[i]) = FromYaml(value.items[i]);
  }
  return out;
}

}  // namespace kube
