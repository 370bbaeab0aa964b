#include "yaml_document.h"

#include <fmt/format.h>
#include <yaml.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <initializer_list>
#include <set>
#include <system_error>
#include <utility>

#include "base/go_text.h"
#include "base/status.h"
#include "base/utf8.h"

namespace engram {
namespace {

constexpr int kYamlDepthMax = 64;
// Merge keys copy entries, so a short text could otherwise make very many.
constexpr size_t kYamlMergedEntriesMax = 100'000;

bool IsOneOf(std::string_view text, std::initializer_list<std::string_view> words) {
  return std::find(words.begin(), words.end(), text) != words.end();
}

std::string_view YamlText(const yaml_char_t* text) {
  return text == nullptr ? "" : reinterpret_cast<const char*>(text);
}

absl::Status LineError(size_t line, std::string_view what) {
  return base::MakeStatus(absl::StatusCode::kInvalidArgument, "line {}: {}", line, what);
}

// libyaml refuses a file for one Latin-1 letter in a comment. So does etcd, but a member that has
// been running with such a file must still start. A `#` after an open quote may be part of a value.
std::string WithValidComments(std::string_view original) {
  std::string text(original);
  if (text.starts_with("\xff\xfe") || text.starts_with("\xfe\xff")) return text;  // UTF-16
  bool in_comment = false;
  char open_quote = 0;
  for (size_t i = 0; i < text.size();) {
    const char c = text[i];
    const size_t length = base::Utf8Length(std::string_view(text).substr(i));
    if (c == '\n' || c == '\r') {
      in_comment = false;
      open_quote = 0;
    } else if (in_comment) {
      if (length == 0) text[i] = '?';
    } else if (open_quote != 0) {
      if (c == open_quote) open_quote = 0;
    } else if (c == '"' || c == '\'') {
      open_quote = c;
    } else if (c == '#') {
      in_comment = i == 0 || std::string_view(" \t\r\n").find(text[i - 1]) != std::string::npos;
    }
    i += std::max<size_t>(length, 1);
  }
  return text;
}

// Builds the tree from libyaml's events. Each Read function starts at the first event of its node
// and stops at the last.
class YamlReader {
 public:
  explicit YamlReader(std::string_view text) : text_(text) {}
  ~YamlReader() {
    yaml_event_delete(&event_);
    yaml_parser_delete(&parser_);
  }
  YamlReader(const YamlReader&) = delete;
  YamlReader& operator=(const YamlReader&) = delete;

  absl::StatusOr<YamlDocument> Read() {
    if (yaml_parser_initialize(&parser_) == 0) return absl::ResourceExhaustedError("out of memory");
    yaml_parser_set_input_string(&parser_, reinterpret_cast<const unsigned char*>(text_.c_str()),
                                 text_.size());
    RETURN_IF_ERROR(Next());  // the start of the stream
    RETURN_IF_ERROR(Next());
    if (event_.type == YAML_STREAM_END_EVENT) {
      document_.root = &NewNode();
      return std::move(document_);
    }

    RETURN_IF_ERROR(Next());
    ASSIGN_OR_RETURN(document_.root, ReadNode(0));
    RETURN_IF_ERROR(Next());  // the end of the document
    const size_t end = line();
    // etcd does not look further, so an error there is none.
    if (!Next().ok() || event_.type != YAML_STREAM_END_EVENT)
      Warn(end, "the first YAML document ends here; the rest of the file is ignored");
    return std::move(document_);
  }

 private:
  size_t line() const { return event_.start_mark.line + 1; }

  void Warn(size_t at, std::string_view what) {
    document_.warnings.push_back(fmt::format("line {}: {}", at, what));
  }

  absl::Status Next() {
    yaml_event_delete(&event_);
    if (yaml_parser_parse(&parser_, &event_) == 1) return absl::OkStatus();
    const char* problem = parser_.problem != nullptr ? parser_.problem : "out of memory";
    if (parser_.error == YAML_READER_ERROR) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "{} at byte {}: save the file as UTF-8 text", problem,
                              parser_.problem_offset);
    }
    return LineError(parser_.problem_mark.line + 1, problem);
  }

  YamlNode& NewNode() {
    YamlNode& node = *document_.nodes.emplace_back(std::make_unique<YamlNode>());
    node.line = line();
    return node;
  }

  absl::StatusOr<const YamlNode*> ReadNode(int depth) {
    if (depth > kYamlDepthMax)
      return LineError(line(), fmt::format("nested more than {} levels deep", kYamlDepthMax));
    if (event_.type == YAML_ALIAS_EVENT) {
      const std::string name(YamlText(event_.data.alias.anchor));
      const auto found = anchors_.find(name);
      if (found != anchors_.end()) return found->second;
      return LineError(line(), fmt::format("unknown anchor '{}' referenced", name));
    }

    YamlNode& node = NewNode();
    std::string anchor;
    if (event_.type == YAML_SCALAR_EVENT) {
      anchor = YamlText(event_.data.scalar.anchor);
      ReadScalar(&node);
    } else if (event_.type == YAML_SEQUENCE_START_EVENT) {
      anchor = YamlText(event_.data.sequence_start.anchor);
      RETURN_IF_ERROR(ReadSequence(depth, &node));
    } else {
      anchor = YamlText(event_.data.mapping_start.anchor);
      RETURN_IF_ERROR(ReadMap(depth, &node));
    }
    // Only now, so that no node can contain itself.
    if (!anchor.empty()) anchors_[anchor] = &node;
    return &node;
  }

  void ReadScalar(YamlNode* node) const {
    const auto& scalar = event_.data.scalar;
    const std::string_view tag = YamlText(scalar.tag);
    node->text.assign(reinterpret_cast<const char*>(scalar.value), scalar.length);
    node->quoted =
        tag.empty() ? scalar.style != YAML_PLAIN_SCALAR_STYLE
                    : !IsOneOf(tag, {YAML_NULL_TAG, YAML_BOOL_TAG, YAML_INT_TAG, YAML_FLOAT_TAG});
    const bool null = !node->quoted && IsOneOf(node->text, {"", "~", "null", "Null", "NULL"});
    node->kind = null ? YamlNode::Kind::kNull : YamlNode::Kind::kScalar;
  }

  absl::Status ReadSequence(int depth, YamlNode* node) {
    node->kind = YamlNode::Kind::kSequence;
    while (true) {
      RETURN_IF_ERROR(Next());
      if (event_.type == YAML_SEQUENCE_END_EVENT) return absl::OkStatus();
      ASSIGN_OR_RETURN(const YamlNode* item, ReadNode(depth + 1));
      node->items.push_back(item);
    }
  }

  absl::Status ReadMap(int depth, YamlNode* node) {
    node->kind = YamlNode::Kind::kMap;
    std::set<std::string> written;  // the keys that do not come from a merge
    while (true) {
      RETURN_IF_ERROR(Next());
      if (event_.type == YAML_MAPPING_END_EVENT) return absl::OkStatus();
      ASSIGN_OR_RETURN(const YamlNode* key, ReadNode(depth + 1));
      if (key->kind != YamlNode::Kind::kScalar) return LineError(key->line, "invalid map key");
      RETURN_IF_ERROR(Next());
      ASSIGN_OR_RETURN(const YamlNode* value, ReadNode(depth + 1));

      if (key->text == "<<" && !key->quoted) {
        RETURN_IF_ERROR(Merge(*value, key->line, node));
        continue;
      }
      if (!written.insert(key->text).second)
        Warn(key->line, base::GoQuote(key->text) + " is given again; the last value is used");
      node->entries[key->text] = value;
    }
  }

  // As in etcd, a merge overrides the keys before it, and the first map of a list wins.
  absl::Status Merge(const YamlNode& value, size_t at, YamlNode* into) {
    const std::vector<const YamlNode*> maps =
        value.kind == YamlNode::Kind::kSequence ? value.items : std::vector{&value};
    for (auto map = maps.rbegin(); map != maps.rend(); ++map) {
      if ((*map)->kind != YamlNode::Kind::kMap)
        return LineError(at, "map merge requires map or sequence of maps as the value");
      merged_entries_ += 1 + (*map)->entries.size();
      if (merged_entries_ > kYamlMergedEntriesMax)
        return LineError(at, fmt::format("more than {} keys are merged", kYamlMergedEntriesMax));
      for (const auto& [key, entry] : (*map)->entries) into->entries[key] = entry;
    }
    return absl::OkStatus();
  }

  const std::string text_;
  yaml_parser_t parser_{};
  yaml_event_t event_{};
  YamlDocument document_;
  std::map<std::string, const YamlNode*> anchors_;
  size_t merged_entries_ = 0;
};

}  // namespace

std::optional<bool> YamlNode::AsBool() const {
  if (kind != Kind::kScalar || quoted) return std::nullopt;
  if (IsOneOf(text, {"y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"}))
    return true;
  if (IsOneOf(text, {"n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"}))
    return false;
  return std::nullopt;
}

std::optional<std::string> YamlNode::AsNumber() const {
  if (kind != Kind::kScalar || quoted || text.starts_with('_')) return std::nullopt;
  std::string digits = text;
  std::erase(digits, '_');
  if (const auto number = base::ParseGoInt(digits)) return std::to_string(*number);
  if (const auto number = base::ParseGoUint(digits)) return std::to_string(*number);

  // from_chars also takes "inf" and "nan", and no plus sign.
  if (digits.find_first_not_of("0123456789.eE+-") != std::string::npos) return std::nullopt;
  if (digits.starts_with('+') && !digits.starts_with("+-")) digits.erase(0, 1);
  double number = 0;
  const char* const last = digits.data() + digits.size();
  const std::from_chars_result parsed = std::from_chars(digits.data(), last, number);
  if (parsed.ec != std::errc() || parsed.ptr != last) return std::nullopt;
  return number == std::trunc(number) ? fmt::format("{:.0f}", number) : fmt::format("{}", number);
}

absl::StatusOr<YamlDocument> ParseYamlDocument(std::string_view text) {
  if (text.size() > kYamlBytesMax) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "the file has {} bytes; the limit is {}", text.size(), kYamlBytesMax);
  }
  return YamlReader(WithValidComments(text)).Read();
}

}  // namespace engram
