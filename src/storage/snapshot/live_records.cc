#include "snapshot/live_records.h"

#include <algorithm>
#include <memory_resource>
#include <string_view>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "base/bytes.h"
#include "base/status.h"

namespace snapshot {

absl::StatusOr<LiveRecords> LiveRecords::At(const bolt::ReadTx& tx, int64_t revision) {
  LiveRecords live;
  std::pmr::monotonic_buffer_resource copies;
  absl::flat_hash_map<std::string_view, size_t, base::StringHash> newest;  // positions, by key
  RETURN_IF_ERROR(ForEachRecord(tx, [&](const KeyRecord& record) {
    const bool counts = record.revision.revision.main <= revision;
    live.by_position_.push_back(counts && !record.revision.tombstone);
    if (!counts) return absl::OkStatus();
    const auto known = newest.lazy_emplace(record.user_key, [&](const auto& construct) {
      const size_t bytes = record.user_key.size();
      auto* const copy = static_cast<char*>(copies.allocate(bytes + 1, 1));
      construct(std::string_view(copy, record.user_key.copy(copy, bytes)), record.position);
    });
    if (known->second != record.position)
      live.by_position_[std::exchange(known->second, record.position)] = false;
    return absl::OkStatus();
  }));
  live.size_ = static_cast<size_t>(std::ranges::count(live.by_position_, true));
  return live;
}

absl::Status ForEachLiveKey(const bolt::ReadTx& tx, int64_t revision,
                            absl::FunctionRef<void(const mvcc::KeyValue&)> visit) {
  ASSIGN_OR_RETURN(const LiveRecords live, LiveRecords::At(tx, revision));
  return ForEachRecord(tx, [&](const KeyRecord& record) -> absl::Status {
    if (!live.Has(record) || record.value.empty()) return absl::OkStatus();
    ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(record.value));
    visit(kv);
    return absl::OkStatus();
  });
}

}  // namespace snapshot
