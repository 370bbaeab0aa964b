#include "mvcc/usage_table.h"

#include <algorithm>
#include <utility>

namespace mvcc {
namespace {

// Fold keeps this many by size and as many by recent writes: with their parents, half of the table.
constexpr size_t kRowsKept = UsageTable::kRowsMax / 8;

// Returns the end of the directory that follows `from`, or `from` if there is none.
size_t DirectoryEnd(std::string_view key, size_t from) {
  const size_t slash = key.find('/', key.find_first_not_of('/', from));
  return slash == std::string_view::npos ? from : slash + 1;
}

}  // namespace

std::string_view PrefixOf(std::string_view key) {
  key = key.substr(0, kPrefixBytesMax);
  const size_t first = DirectoryEnd(key, 0);
  const size_t second = DirectoryEnd(key, first);
  if (key.substr(0, first) == kKubernetesPrefix) {
    // An API group, or the directory that Services share with Endpoints.
    const std::string_view name = key.substr(first, second - first);
    if (name.find('.') != std::string_view::npos || name == "services/")
      return key.substr(0, DirectoryEnd(key, second));
  }
  return key.substr(0, second);
}

std::string_view ParentPrefix(std::string_view prefix) {
  const size_t first = DirectoryEnd(prefix, 0);
  return prefix.substr(0, first == prefix.size() ? 0 : first);
}

UsageCounts& UsageCounts::operator+=(const UsageCounts& other) {
  keys += other.keys;
  live_bytes += other.live_bytes;
  history_versions += other.history_versions;
  history_bytes += other.history_bytes;
  uncompacted_writes += other.uncompacted_writes;
  writes += other.writes;
  written_bytes += other.written_bytes;
  growth_bytes = std::max<int64_t>(0, growth_bytes + other.growth_bytes);
  return *this;
}

void UsageTable::Add(std::string_view key, Revision revision, const UsageCounts& counts) {
  if (rows_.size() + 2 > kRowsMax) Fold();
  Row& row = MakeRow(PrefixOf(key), revision);
  row.counts += counts;
  row.recent_bytes += counts.live_bytes + counts.history_bytes;
}

void UsageTable::Change(std::string_view key, Revision revision, const UsageCounts& difference) {
  for (std::string_view prefix = PrefixOf(key);; prefix = ParentPrefix(prefix)) {
    const auto row = rows_.find(prefix);
    if (row == rows_.end() || (!prefix.empty() && revision < row->second.since)) continue;
    row->second.counts += difference;
    return;
  }
}

void UsageTable::ResetGrowth() {
  for (auto& [prefix, row] : rows_) row.counts.growth_bytes = 0;
}

std::string_view UsageTable::RowOf(std::string_view key) const {
  std::string_view prefix = PrefixOf(key);
  while (!rows_.contains(prefix)) prefix = ParentPrefix(prefix);
  return prefix;
}

std::vector<PrefixUsage> UsageTable::Rows() const {
  std::vector<PrefixUsage> rows;
  for (const auto& [prefix, row] : rows_) {
    if (row.counts.keys + row.counts.history_versions > 0) rows.push_back({prefix, row.counts});
  }
  return rows;
}

UsageTable::Row& UsageTable::MakeRow(std::string_view prefix, Revision since) {
  if (const auto row = rows_.find(prefix); row != rows_.end()) return row->second;
  rows_.try_emplace(std::string(ParentPrefix(prefix)), Row{.since = since});
  return rows_.try_emplace(std::string(prefix), Row{.since = since}).first->second;
}

void UsageTable::Fold() {
  std::vector<Map::value_type*> order;
  order.reserve(rows_.size());
  for (Map::value_type& row : rows_) order.push_back(&row);
  const auto keep_top = [&](int64_t (*weight)(const Row&)) {
    const auto last = order.begin() + kRowsKept;
    std::nth_element(order.begin(), last, order.end(), [weight](const auto* a, const auto* b) {
      return weight(a->second) > weight(b->second);
    });
    for (auto it = order.begin(); it != last; ++it) {
      (*it)->second.kept = true;
      rows_.find(ParentPrefix((*it)->first))->second.kept = true;
    }
  };
  keep_top([](const Row& row) { return row.counts.live_bytes + row.counts.history_bytes; });
  keep_top([](const Row& row) { return row.recent_bytes; });

  // Backwards, so that a row goes before its parent. The root is the first, and stays.
  for (auto row = std::prev(rows_.end()); row != rows_.begin(); --row) {
    row->second.recent_bytes = 0;
    if (std::exchange(row->second.kept, false)) continue;
    rows_.find(ParentPrefix(row->first))->second.counts += row->second.counts;
    row = rows_.erase(row);
  }
  folded_ = true;
}

}  // namespace mvcc
