#include "snapshot/usage.h"

#include <algorithm>
#include <unordered_map>

#include "base/status.h"
#include "mvcc/key_value.h"
#include "snapshot/page_releaser.h"
#include "snapshot/records.h"

namespace snapshot {

std::string_view Grouping::GroupOf(std::string_view key) const {
  size_t end = prefix.size();
  for (size_t segments = 0; segments < depth;) {
    const size_t next = key.find(separator, end);
    if (next == std::string_view::npos) return key;
    if (next > end) ++segments;
    end = next + separator.size();
  }
  return key.substr(0, end);
}

Usage& Usage::operator+=(const Usage& other) {
  keys += other.keys;
  bytes += other.bytes;
  history_versions += other.history_versions;
  history_bytes += other.history_bytes;
  writes += other.writes;
  return *this;
}

absl::StatusOr<UsageReport> MeasureUsage(const bolt::ReadTx& tx, const Grouping& grouping,
                                         PageReleaser& releaser) {
  ASSIGN_OR_RETURN(const auto finished, MetaRevision(tx, kFinishedCompactKey));
  ASSIGN_OR_RETURN(const auto scheduled, MetaRevision(tx, kScheduledCompactKey));
  ASSIGN_OR_RETURN(const int64_t latest, LatestRevision(tx));
  UsageReport report;
  report.compact_revision = std::max({int64_t{0}, finished.value_or(0), scheduled.value_or(0)});
  report.revision = std::max({int64_t{1}, latest, report.compact_revision});
  report.db_bytes = tx.size_bytes();

  std::unordered_map<std::string, uint64_t> live_bytes;  // by key
  RETURN_IF_ERROR(ForEachRecord(tx, [&](const KeyRecord& record) -> absl::Status {
    releaser.OnRead(tx);
    // The record that a revision bump leaves has no key.
    if (record.user_key.empty() || !grouping.Covers(record.user_key)) return absl::OkStatus();
    ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(record.value));
    const uint64_t bytes = kv.key.size() + kv.value.size();
    const std::string_view name = grouping.GroupOf(record.user_key);
    auto group = report.groups.find(name);
    if (group == report.groups.end()) group = report.groups.emplace(name, Usage{}).first;
    Usage& usage = group->second;
    if (record.revision.revision.main > report.compact_revision) ++usage.writes;

    if (const auto previous = live_bytes.find(std::string(record.user_key));
        previous != live_bytes.end()) {
      --usage.keys;
      usage.bytes -= previous->second;
      usage += {.history_versions = 1, .history_bytes = previous->second};
      live_bytes.erase(previous);
    }
    if (record.revision.tombstone) {
      usage += {.history_versions = 1, .history_bytes = bytes};
    } else {
      usage += {.keys = 1, .bytes = bytes};
      live_bytes.emplace(record.user_key, bytes);
    }
    return absl::OkStatus();
  }));
  return report;
}

}  // namespace snapshot
