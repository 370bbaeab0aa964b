#include "kube/diff.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <string_view>
#include <utility>

#include "kube/metadata.h"
#include "kube/object.h"
#include "kube/yaml_text.h"
#include "text/escape.h"

namespace kube {
namespace {

using NamedChildren = std::map<std::string, const nlohmann::json*>;

// The items of a list by their `member`, if each has a different one.
std::optional<NamedChildren> ItemsBy(const nlohmann::json& list, const char* member) {
  NamedChildren items;
  for (const nlohmann::json& item : list) {
    const std::string name = TextAt(item, member);
    if (name.empty() || !items.emplace("[" + name + "]", &item).second) return std::nullopt;
  }
  return items;
}

NamedChildren ChildrenOf(const nlohmann::json& container) {
  NamedChildren children;
  for (auto child = container.begin(); child != container.end(); ++child) {
    children.emplace(
        container.is_object() ? "." + child.key() : fmt::format("[{}]", children.size()), &*child);
  }
  return children;
}

std::pair<NamedChildren, NamedChildren> PairChildren(const nlohmann::json& before,
                                                     const nlohmann::json& after) {
  if (before.is_array()) {
    for (const char* member : {"name", "type"}) {
      auto old_items = ItemsBy(before, member);
      auto new_items = ItemsBy(after, member);
      if (old_items && new_items) return {*std::move(old_items), *std::move(new_items)};
    }
  }
  return {ChildrenOf(before), ChildrenOf(after)};
}

std::optional<std::string> ValueText(const nlohmann::json* value) {
  if (value == nullptr) return std::nullopt;
  return value->is_string() ? value->get<std::string>() : value->dump();
}

// `path` has a leading dot. nullptr: absent.
void CompareAt(const std::string& path, const nlohmann::json* before, const nlohmann::json* after,
               std::vector<FieldChange>* changes) {
  static const nlohmann::json no_members = nlohmann::json::object();
  if (path == ".metadata.resourceVersion" || path == ".metadata.generation" ||
      path == ".metadata.managedFields") {
    return;
  }
  // The first label of an object is a change of that label, not of `labels`.
  if (before == nullptr && after->is_object() && !after->empty()) before = &no_members;
  if (after == nullptr && before->is_object() && !before->empty()) after = &no_members;
  const bool both = before != nullptr && after != nullptr;
  if (both && *before == *after) return;
  if (!both || !before->is_structured() || before->type() != after->type()) {
    changes->push_back({.path = path.empty() ? path : path.substr(1),
                        .before = ValueText(before),
                        .after = ValueText(after)});
    return;
  }

  const size_t known = changes->size();
  const auto [old_children, new_children] = PairChildren(*before, *after);
  for (const auto& [name, child] : old_children) {
    const auto other = new_children.find(name);
    CompareAt(path + name, child, other == new_children.end() ? nullptr : other->second, changes);
  }
  for (const auto& [name, child] : new_children) {
    if (!old_children.contains(name)) CompareAt(path + name, nullptr, child, changes);
  }
  // Named items that only changed places.
  if (changes->size() == known && before->is_array() && !path.empty()) {
    changes->push_back(
        {.path = path.substr(1), .before = ValueText(before), .after = ValueText(after)});
  }
}

std::string Abridged(const std::string& value) {
  constexpr size_t kBytesMax = 60;
  if (value.size() <= kBytesMax) return value;
  size_t end = kBytesMax - 3;
  while (end > 0 && (static_cast<uint8_t>(value[end]) & 0xc0) == 0x80) --end;
  return value.substr(0, end) + "...";
}

std::string Phrase(const FieldChange& change) {
  std::string_view label = change.path;
  for (const char* lead : {"spec.template.spec.", "spec.", "metadata."}) {
    if (label.starts_with(lead)) label.remove_prefix(std::string_view(lead).size());
  }
  if (!change.after.has_value()) return fmt::format("{} removed", label);
  if (!change.before.has_value())
    return fmt::format("{} set to {}", label, Abridged(*change.after));
  if (label.ends_with("].image")) label = "image";
  const std::string before = Abridged(*change.before);
  const std::string after = Abridged(*change.after);
  if (before == after || before == "(hidden, before)") return fmt::format("{} changed", label);
  return fmt::format("{} {} -> {}", label, before, after);
}

std::vector<std::string> YamlLines(nlohmann::json object) {
  std::vector<std::string> lines;
  if (object.is_null()) return lines;
  EraseAt(object, "metadata.resourceVersion");
  EraseAt(object, "metadata.managedFields");
  const std::string yaml = ToYaml(object);
  for (size_t begin = 0; begin < yaml.size();) {
    const size_t end = yaml.find('\n', begin) + 1;
    lines.push_back(yaml.substr(begin, end - begin));
    begin = end;
  }
  return lines;
}

// One of ' ', '-' and '+' for each line of the diff, by the longest common subsequence.
std::string EditScript(const std::vector<std::string>& before,
                       const std::vector<std::string>& after) {
  constexpr size_t kTableCellsMax = 4'000'000;
  const size_t shorter = std::min(before.size(), after.size());
  size_t head = 0;
  while (head < shorter && before[head] == after[head]) ++head;
  size_t tail = 0;
  while (head + tail < shorter &&
         before[before.size() - 1 - tail] == after[after.size() - 1 - tail]) {
    ++tail;
  }
  const size_t rows = before.size() - head - tail;
  const size_t columns = after.size() - head - tail;

  std::string script(head, ' ');
  size_t row = 0;
  size_t column = 0;
  // Beyond the limit the middle is replaced as a whole: longer, but still right.
  if (rows * columns <= kTableCellsMax) {
    std::vector<uint32_t> table((rows + 1) * (columns + 1));
    const auto common = [&](size_t i, size_t j) -> uint32_t& {
      return table[i * (columns + 1) + j];
    };
    for (size_t i = rows; i-- > 0;) {
      for (size_t j = columns; j-- > 0;) {
        common(i, j) = before[head + i] == after[head + j]
                           ? common(i + 1, j + 1) + 1
                           : std::max(common(i + 1, j), common(i, j + 1));
      }
    }
    while (row < rows && column < columns) {
      const char edit = before[head + row] == after[head + column]           ? ' '
                        : common(row + 1, column) >= common(row, column + 1) ? '-'
                                                                             : '+';
      script += edit;
      if (edit != '+') ++row;
      if (edit != '-') ++column;
    }
  }
  return script.append(rows - row, '-').append(columns - column, '+').append(tail, ' ');
}

}  // namespace

bool FieldChange::InStatus() const { return path == "status" || path.starts_with("status."); }

bool FieldChange::IsRoutine() const {
  constexpr std::string_view kAnnotations = "metadata.annotations.";
  return InStatus() || (path.starts_with(kAnnotations) &&
                        IsControllerAnnotation(std::string_view(path).substr(kAnnotations.size())));
}

std::vector<FieldChange> Compare(const nlohmann::json& before, const nlohmann::json& after) {
  std::vector<FieldChange> changes;
  CompareAt("", &before, &after, &changes);
  return changes;
}

std::string Summary(const std::vector<FieldChange>& changes) {
  constexpr size_t kNamedMax = 2;
  std::vector<const FieldChange*> telling;
  for (const FieldChange& change : changes) {
    if (!change.IsRoutine() && !change.path.ends_with("/last-applied-configuration")) {
      telling.push_back(&change);
    }
  }
  if (telling.empty()) {
    for (const FieldChange& change : changes) telling.push_back(&change);
  }
  std::stable_partition(telling.begin(), telling.end(), [](const FieldChange* change) {
    return !change->path.starts_with("metadata.");
  });

  std::string line;
  for (size_t i = 0; i < std::min(kNamedMax, telling.size()); ++i) {
    line += (i == 0 ? "" : ", ") + Phrase(*telling[i]);
  }
  if (telling.size() > kNamedMax) line += fmt::format(" (and {} more)", telling.size() - kNamedMax);
  return text::Escape(line);
}

std::string UnifiedDiff(const nlohmann::json& before, const nlohmann::json& after) {
  constexpr size_t kContext = 3;
  const std::vector<std::string> old_lines = YamlLines(before);
  const std::vector<std::string> new_lines = YamlLines(after);
  const std::string script = EditScript(old_lines, new_lines);

  std::string out;
  size_t done = 0;
  size_t old_at = 0;
  size_t new_at = 0;
  for (size_t first = script.find_first_not_of(' '); first != std::string::npos;
       first = script.find_first_not_of(' ', done)) {
    // A hunk ends where more lines are unchanged than two contexts show.
    const size_t begin = first - std::min(kContext, first - done);
    const size_t quiet = script.find(std::string(2 * kContext + 1, ' '), first);
    const size_t last = script.find_last_not_of(' ', quiet);
    const size_t end = std::min(script.size(), last + 1 + kContext);
    old_at += begin - done;
    new_at += begin - done;

    const size_t old_begin = old_at;
    const size_t new_begin = new_at;
    std::string hunk;
    for (done = begin; done < end; ++done) {
      hunk += script[done] + (script[done] == '+' ? new_lines[new_at] : old_lines[old_at]);
      if (script[done] != '+') ++old_at;
      if (script[done] != '-') ++new_at;
    }
    out +=
        fmt::format("@@ -{},{} +{},{} @@\n{}", std::min(old_begin + 1, old_at), old_at - old_begin,
                    std::min(new_begin + 1, new_at), new_at - new_begin, hunk);
  }
  return out;
}

}  // namespace kube
