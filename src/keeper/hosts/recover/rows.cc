#include "recover/rows.h"

#include <algorithm>
#include <unordered_map>
#include <utility>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/status.h"
#include "snapshot/inspect.h"
#include "snapshot/records.h"

namespace recover {
namespace {

std::pair<int64_t, uint32_t> OrderOfRow(const Rows::Row& row) { return {row.revision, row.crc}; }

bool HasRow(const Rows& db, const Rows::Row& row) {
  return std::ranges::binary_search(db.rows, OrderOfRow(row), {}, OrderOfRow);
}

bool HasRowInPlaceOf(const Rows& db, const Rows::Row& row) {
  auto at = std::ranges::lower_bound(db.rows, row.revision, {}, &Rows::Row::revision);
  for (; at != db.rows.end() && at->revision == row.revision; ++at) {
    if (at->sub == row.sub) return true;
  }
  return false;
}

}  // namespace

absl::StatusOr<Rows> ReadRows(base::Files& files, base::Clock& clock, const std::string& path) {
  ASSIGN_OR_RETURN(const snapshot::OpenedDb db, snapshot::OpenChecked(files, clock, path, {}));
  Rows out;
  ASSIGN_OR_RETURN(out.bounds, snapshot::BoundsOf(*db.tx));
  std::unordered_map<std::string, size_t> newest;
  RETURN_IF_ERROR(snapshot::ForEachRecord(*db.tx, [&](const snapshot::KeyRecord& record) {
    if (record.value.empty()) return absl::OkStatus();  // a restore's bump
    const auto [at, is_new] = newest.try_emplace(std::string(record.user_key), out.rows.size());
    if (!is_new) out.rows[std::exchange(at->second, out.rows.size())].live = false;
    const bool deletes = record.revision.tombstone;
    out.rows.push_back({.revision = record.revision.revision.main,
                        .crc = base::Crc32c(0, deletes ? record.user_key : record.value),
                        .sub = static_cast<uint16_t>(record.revision.revision.sub),
                        .live = !deletes});
    return absl::OkStatus();
  }));
  std::ranges::sort(out.rows, {}, OrderOfRow);
  return out;
}

std::optional<int64_t> FindDifference(const Rows& earlier, const Rows& later, bool restored) {
  const int64_t end = earlier.bounds.revision;
  CHECK(later.bounds.revision >= end);
  for (const Rows::Row& row : later.rows) {
    const bool kept = (row.live && (!restored || HasRowInPlaceOf(earlier, row))) ||
                      row.revision > earlier.bounds.compact_revision;
    if (row.revision <= end && kept && !HasRow(earlier, row)) return row.revision;
  }
  const int64_t compacted = later.bounds.compact_revision;
  for (const Rows::Row& row : earlier.rows) {
    const bool kept = row.revision > compacted || (row.live && compacted <= end);
    if (kept && !HasRow(later, row)) return row.revision;
  }
  return std::nullopt;
}

}  // namespace recover
