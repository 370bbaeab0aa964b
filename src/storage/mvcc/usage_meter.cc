#include "mvcc/usage_meter.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/status.h"
#include "mvcc/compaction.h"
#include "mvcc/index_format.h"
#include "mvcc/key_value.h"

namespace mvcc {
namespace {

// Each may be a read of the disk, for which commits wait.
constexpr size_t kDeferredPerStep = 64;

struct MeasuredRecord {
  std::string_view key;  // empty in the record that a revision bump leaves, which is not counted
  int64_t bytes = 0;
};

absl::StatusOr<MeasuredRecord> MeasureRecord(const Record& record) {
  const absl::StatusOr<KeyValue> kv = DecodeKeyValue(record.value);
  if (!kv.ok()) {
    return base::Annotate(kv.status(), fmt::format("db file: record {}_{}", record.revision.main,
                                                   record.revision.sub));
  }
  return MeasuredRecord{kv->key, static_cast<int64_t>(kv->key.size() + kv->value.size())};
}

UsageCounts CountsOfRecord(bool live, int64_t bytes) {
  if (live) return {.keys = 1, .live_bytes = bytes};
  return {.history_versions = 1, .history_bytes = bytes};
}

}  // namespace

void UsageMeter::Load(const RecordSummaries& records, const KeyIndex& index, int64_t compacted) {
  DropSet live;
  for (KeyIndex::Slice slice{.done = false}; !slice.done;) {
    const std::string from = std::move(slice.resume_key);
    slice = index.VisitNewest(KeyIndex::kNow, from, kKeysPerLock, [&](const RevisionKey& change) {
      if (!change.tombstone) live.Add(change);
    });
  }

  UsageTable table;
  int64_t history_bytes = 0;
  ForEachSummary(records.parts(), [&](const RecordSummary& record) {
    if (record.key.empty()) return;
    UsageCounts counts = CountsOfRecord(
        live.Contains(record.at), static_cast<int64_t>(record.key.size() + record.value_bytes));
    counts.uncompacted_writes = record.at.revision.main > compacted ? 1 : 0;
    history_bytes += counts.stored_history_bytes();
    table.Add(record.key, record.at.revision, counts);
  });

  recent_begin_ = recent_end_ = 0;
  const base::MutexLock lock(mutex_);
  table_ = std::move(table);
  deferred_.clear();
  history_added_bytes_ = history_bytes;
  ++loads_;
}

std::optional<int64_t> UsageMeter::RecentBytes(Revision revision) const {
  if (revision.sub != 0 || revision.main < recent_begin_ || revision.main >= recent_end_)
    return std::nullopt;
  return recent_bytes_[static_cast<size_t>(revision.main % kRecentRevisions)];
}

void UsageMeter::Remember(Revision revision, int64_t bytes) {
  if (revision.sub != 0) return;
  if (revision.main != recent_end_) recent_begin_ = revision.main;
  recent_end_ = revision.main + 1;
  recent_begin_ = std::max(recent_begin_, recent_end_ - kRecentRevisions);
  recent_bytes_[static_cast<size_t>(revision.main % kRecentRevisions)] =
      static_cast<uint32_t>(bytes);
}

absl::Status UsageMeter::OnWrite(const Record& record, std::optional<Revision> previous,
                                 absl::FunctionRef<absl::StatusOr<std::string_view>()> read) {
  ASSIGN_OR_RETURN(const MeasuredRecord added, MeasureRecord(record));
  if (added.key.empty()) return absl::OkStatus();
  std::optional<int64_t> old_bytes = previous.has_value() ? RecentBytes(*previous) : 0;
  if (!old_bytes.has_value()) {
    ASSIGN_OR_RETURN(const std::string_view stored, read());
    ASSIGN_OR_RETURN(const MeasuredRecord old,
                     MeasureRecord({.revision = *previous, .value = stored}));
    old_bytes = old.bytes;
  }
  Remember(record.revision, added.bytes);
  UsageCounts counts = CountsOfRecord(!record.tombstone, added.bytes);
  counts.uncompacted_writes = 1;
  counts.writes = 1;
  counts.written_bytes = added.bytes;
  // Shrinking counts where the old record does, which may be a row that it was folded into.
  const int64_t growth = counts.live_bytes - *old_bytes;
  counts.growth_bytes = std::max<int64_t>(growth, 0);

  const base::MutexLock lock(mutex_);
  table_.Add(added.key, record.revision, counts);
  if (previous.has_value()) CountAsHistory(added.key, *previous, *old_bytes, growth);
  history_added_bytes_ += counts.stored_history_bytes();
  written_bytes_.store(written_bytes() + added.bytes, std::memory_order_relaxed);
  return absl::OkStatus();
}

void UsageMeter::CountAsHistory(std::string_view key, Revision revision, int64_t bytes,
                                int64_t growth_bytes) {
  const UsageCounts replaced{.keys = -1,
                             .live_bytes = -bytes,
                             .history_versions = 1,
                             .history_bytes = bytes,
                             .growth_bytes = std::min<int64_t>(growth_bytes, 0)};
  table_.Change(key, revision, replaced);
  history_added_bytes_ += replaced.stored_history_bytes();
}

bool UsageMeter::Defer(Revision revision) {
  const base::MutexLock lock(mutex_);
  deferred_.insert(revision);
  return deferred_.size() == 1;
}

absl::StatusOr<size_t> UsageMeter::CountDeferred(const Backend& backend) {
  std::vector<Revision> revisions;
  {
    const base::MutexLock lock(mutex_);
    while (!deferred_.empty() && revisions.size() < kDeferredPerStep)
      revisions.push_back(deferred_.extract(deferred_.begin()).value());
  }
  if (revisions.empty()) return 0;

  const ViewPtr view = backend.View();
  for (const Revision revision : revisions) {
    ASSIGN_OR_RETURN(const std::optional<std::string_view> stored, view->Find(revision));
    if (!stored.has_value()) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "db file {}: expected a record of revision {}_{}, found none",
                              backend.path(), revision.main, revision.sub);
    }
    ASSIGN_OR_RETURN(const MeasuredRecord old,
                     MeasureRecord({.revision = revision, .value = *stored}));
    const base::MutexLock lock(mutex_);
    CountAsHistory(old.key, revision, old.bytes, -old.bytes);
  }
  return revisions.size();
}

absl::Status UsageMeter::OnCompacted(const Record& record, bool removed, bool first_time) {
  if (!removed && !first_time) return absl::OkStatus();
  ASSIGN_OR_RETURN(const MeasuredRecord measured, MeasureRecord(record));
  if (measured.key.empty()) return absl::OkStatus();
  const base::MutexLock lock(mutex_);
  if (deferred_.erase(record.revision) > 0)
    CountAsHistory(measured.key, record.revision, measured.bytes, -measured.bytes);
  table_.Change(measured.key, record.revision,
                {.history_versions = removed ? -1 : 0,
                 .history_bytes = removed ? -measured.bytes : 0,
                 .uncompacted_writes = first_time ? -1 : 0});
  return absl::OkStatus();
}

UsageSample UsageMeter::Sample() const {
  const base::MutexLock lock(mutex_);
  UsageSample sample{.rows = table_.Rows(),
                     .history_added_bytes = history_added_bytes_,
                     .loads = loads_,
                     .folded = table_.folded()};
  for (const PrefixUsage& row : sample.rows) sample.total += row.counts;
  return sample;
}

std::string_view UsageMeter::RowOf(std::string_view key) const {
  const base::MutexLock lock(mutex_);
  return table_.RowOf(key);
}

void UsageMeter::ResetGrowth() {
  const base::MutexLock lock(mutex_);
  table_.ResetGrowth();
}

}  // namespace mvcc
