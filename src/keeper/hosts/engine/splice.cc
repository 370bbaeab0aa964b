#include "engine/splice.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <sstream>
#include <utility>
#include <vector>

#include "kube/yaml_text.h"
#include "yaml/yaml.h"

namespace engine {
namespace {

using YamlLines = std::vector<std::string>;

YamlLines YamlLinesOf(std::string_view text) {
  YamlLines lines;
  std::istringstream stream{std::string(text)};
  for (std::string line; std::getline(stream, line);) lines.push_back(std::move(line));
  return lines;
}

size_t IndentOf(const std::string& line) {
  return std::min(line.find_first_not_of(" \t\r"), line.size());
}

bool HasNoValue(const std::string& line) {
  return IndentOf(line) == line.size() || line[IndentOf(line)] == '#';
}

// With the blanks before it; empty if the line has none.
std::string CommentOf(const std::string& line) {
  char quote = 0;
  for (size_t i = 0; i < line.size(); ++i) {
    const char before = i == 0 ? ' ' : line[i - 1];
    if (quote != 0) {
      if (line[i] == quote) quote = 0;
      if (line[i] == '\\' && quote == '"') ++i;
    } else if (line[i] == '#' && (before == ' ' || before == '\t')) {
      return line.substr(i == 0 ? 0 : line.find_last_not_of(" \t", i - 1) + 1);
    } else if ((line[i] == '"' || line[i] == '\'') &&
               std::string_view(" [{,'").find(before) != std::string_view::npos) {
      quote = line[i];
    }
  }
  return "";
}

class Splicer {
 public:
  explicit Splicer(YamlLines lines) : lines_(std::move(lines)) {}

  // The lines from `begin` to `end`, which hold the map or list `old`, as they are for `now`.
  // Nothing unless each entry begins a line of its own.
  std::optional<YamlLines> Change(const yaml::Value& old, const nlohmann::json& now, size_t begin,
                                  size_t end) {
    const bool same_kind = old.is_map() ? now.is_object() : old.is_sequence() && now.is_array();
    const std::vector<Entry> entries = EntriesOf(old, begin, end);
    if (!same_kind || now.empty() || entries.empty()) return std::nullopt;
    const size_t indent = IndentOf(lines_[entries.front().begin]);
    const nlohmann::json was = kube::FromYaml(old);
    YamlLines out;
    size_t next = 0;  // of a list's new items
    for (size_t i = 0; i < entries.size(); ++i) {
      const nlohmann::json* to = nullptr;
      if (old.is_map()) {
        if (now.contains(old.keys[i])) to = &now[old.keys[i]];
      } else if (const std::optional<size_t> at = PlaceOfItem(was, i, now, next)) {
        for (; next < *at; ++next) Write(nlohmann::json::array({now[next]}), indent, &out);
        to = &now[next++];
      }
      Keep(i == 0 ? begin : entries[i - 1].end, entries[i].begin, &out);
      ChangeEntry(old, i, entries[i], to, &out);
    }
    for (; now.is_array() && next < now.size(); ++next)
      Write(nlohmann::json::array({now[next]}), indent, &out);
    for (auto item = now.begin(); now.is_object() && item != now.end(); ++item) {
      if (!was.contains(item.key()))
        Write(nlohmann::json::object({{item.key(), *item}}), indent, &out);
    }
    Keep(entries.back().end, end, &out);
    return out;
  }

 private:
  struct Entry {
    size_t begin = 0, end = 0;  // its lines, without the comments that follow
  };

  std::vector<Entry> EntriesOf(const yaml::Value& old, size_t begin, size_t end) const {
    std::vector<Entry> entries(old.items.size());
    for (size_t i = entries.size(); i-- > 0;) {
      const auto at = static_cast<size_t>(old.is_map() ? old.key_lines[i] : old.items[i].line) - 1;
      if (at < begin || at >= end || HasNoValue(lines_[at])) return {};
      const std::string_view text = std::string_view(lines_[at]).substr(IndentOf(lines_[at]));
      if (text.starts_with("- ") != old.is_sequence() || text.starts_with('{')) return {};
      while (HasNoValue(lines_[end - 1])) --end;
      entries[i] = {at, std::exchange(end, at)};
    }
    return entries;
  }

  // Where item `i` of `was` is in `now`, from `next` on, or the new item that takes its place.
  static std::optional<size_t> PlaceOfItem(const nlohmann::json& was, size_t i,
                                           const nlohmann::json& now, size_t next) {
    for (size_t at = next; at < now.size(); ++at) {
      if (now[at] == was[i]) return at;
    }
    if (next == now.size()) return std::nullopt;
    for (size_t later = i + 1; later < was.size(); ++later) {
      if (was[later] == now[next]) return std::nullopt;
    }
    return next;
  }

  // A null `to` removes it.
  void ChangeEntry(const yaml::Value& parent, size_t index, Entry entry, const nlohmann::json* to,
                   YamlLines* out) {
    const yaml::Value& old = parent.items[index];
    if (to != nullptr && *to == kube::FromYaml(old)) return Keep(entry.begin, entry.end, out);
    if (const auto changed = to != nullptr ? ChangeInside(parent, old, entry, *to) : std::nullopt) {
      out->insert(out->end(), changed->begin(), changed->end());
      return;
    }
    for (size_t at = entry.begin; at < entry.end && !old.is_scalar(); ++at) {
      if (HasNoValue(lines_[at])) out->push_back(lines_[at]);
    }
    if (to == nullptr) return;
    const size_t first = out->size();
    Write(parent.is_map() ? nlohmann::json::object({{parent.keys[index], *to}})
                          : nlohmann::json::array({*to}),
          IndentOf(lines_[entry.begin]), out);
    (*out)[first] += CommentOf(lines_[entry.begin]);
  }

  std::optional<YamlLines> ChangeInside(const yaml::Value& parent, const yaml::Value& old,
                                        Entry entry, const nlohmann::json& to) {
    if (parent.is_map()) {
      std::optional<YamlLines> changed = Change(old, to, entry.begin + 1, entry.end);
      if (changed.has_value()) changed->insert(changed->begin(), lines_[entry.begin]);
      return changed;
    }
    // An item's dash belongs to whichever of its lines comes first.
    const size_t dash = IndentOf(lines_[entry.begin]);
    lines_[entry.begin][dash] = ' ';
    std::optional<YamlLines> changed = Change(old, to, entry.begin, entry.end);
    lines_[entry.begin][dash] = '-';
    if (!changed.has_value()) return changed;
    const auto first = std::find_if_not(changed->begin(), changed->end(), HasNoValue);
    if (first == changed->end() || IndentOf(*first) <= dash) return std::nullopt;
    (*first)[dash] = '-';
    return changed;
  }

  void Keep(size_t begin, size_t end, YamlLines* out) const {
    for (size_t at = begin; at < end; ++at) out->push_back(lines_[at]);
  }

  static void Write(const nlohmann::json& value, size_t indent, YamlLines* out) {
    for (const std::string& line : YamlLinesOf(kube::ToYaml(value)))
      out->push_back(line.empty() ? line : std::string(indent, ' ') + line);
  }

  YamlLines lines_;
};

std::optional<yaml::Value> OnlyDocumentOf(std::string_view text) {
  absl::StatusOr<std::vector<yaml::Value>> documents = yaml::Parse(text);
  if (!documents.ok() || documents->size() != 1) return std::nullopt;
  return std::move(documents->front());
}

}  // namespace

std::string SplicedYaml(const nlohmann::json& document, std::string_view text) {
  const std::optional<yaml::Value> old = OnlyDocumentOf(text);
  if (!old.has_value()) return kube::ToYaml(document);
  const YamlLines lines = YamlLinesOf(text);
  std::string out;
  for (const std::string& line :
       Splicer(lines).Change(*old, document, 0, lines.size()).value_or(YamlLines())) {
    out += line + "\n";
  }
  const std::optional<yaml::Value> read = OnlyDocumentOf(out);
  if (read.has_value() && kube::FromYaml(*read) == document) return out;
  out.clear();
  for (const std::string& line : lines) {
    std::string comment = CommentOf(line);
    comment = comment.substr(IndentOf(comment), comment.find('\r') - IndentOf(comment));
    if (!comment.empty()) out += comment + "\n";
  }
  return out + kube::ToYaml(document);
}

}  // namespace engine
