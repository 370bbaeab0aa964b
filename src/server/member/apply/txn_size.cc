#include "member/apply/txn_size.h"

#include <algorithm>
#include <variant>

#include "base/status.h"

namespace member {
namespace {

absl::StatusOr<uint64_t> PlannedBytes(const mvcc::Store& store, mvcc::RangeQuery query,
                                      int64_t revision) {
  if (query.revision <= 0) query.revision = revision;
  ASSIGN_OR_RETURN(const auto cursor, mvcc::RangeCursor::Open(store, query));
  ASSIGN_OR_RETURN(const mvcc::RangeCursor::Size size, cursor->Plan());
  return size.bytes;
}

}  // namespace

absl::StatusOr<bool> RangesCertainlyExceed(const mvcc::Store& store, int64_t revision,
                                           std::span<const OpView* const> ops, uint64_t bytes_max) {
  // Planning walks the index a second time; it is spared where even the whole db would fit.
  const auto is_interval = [](const OpView* op) {
    const auto* range = std::get_if<RangeView>(op);
    return range != nullptr && !range->query.range_end.empty();
  };
  const auto intervals = static_cast<uint64_t>(std::count_if(ops.begin(), ops.end(), is_interval));
  if (intervals == 0) return false;
  const mvcc::BackendSizes db = store.backend().sizes();
  if (intervals * (db.file_bytes + db.pending_bytes) <= bytes_max) return false;

  uint64_t total = 0;
  uint64_t overwritten = 0;  // by the puts so far: a later range may be smaller by this much
  bool has_put = false;
  for (const OpView* op : ops) {
    if (std::holds_alternative<DeleteRangeView>(*op)) break;
    if (const auto* put = std::get_if<PutView>(op)) {
      ASSIGN_OR_RETURN(const uint64_t bytes, PlannedBytes(store, {.key = put->key}, revision));
      overwritten += bytes;
      has_put = true;
    }
    const auto* range = std::get_if<RangeView>(op);
    // Under a limit, a new key may take the place of any other.
    if (range == nullptr || (has_put && range->query.limit > 0)) continue;
    ASSIGN_OR_RETURN(const uint64_t bytes, PlannedBytes(store, range->query, revision));
    total += bytes - std::min(bytes, overwritten);
    if (total > bytes_max) return true;
  }
  return false;
}

}  // namespace member
