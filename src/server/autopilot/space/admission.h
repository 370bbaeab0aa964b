// Measures how full the store is, and decides before a write is proposed whether it is admitted,
// refused or delayed. Thread-safe; waits for no file, except that it may read a stored value.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/metrics.h"
#include "base/mutex.h"
#include "member/member.h"
#include "member/views.h"
#include "mvcc/usage_meter.h"
#include "space/policy.h"
#include "space/report.h"

namespace space {

// From mildest to strictest.
enum class Verdict : uint8_t { kAdmit, kDelay, kRefuse };

struct Observation {
  Fill fill;
  mvcc::UsageSample usage;
  bool compacting = false;
};

class Admission {
 public:
  // The references outlive this object. `meter` is that of the member's store, and `counted` from
  // before the member's start.
  Admission(member::Member& member, mvcc::UsageMeter& meter, base::Metrics& metrics,
            CountedPrefixes counted);

  // Whether any write would be admitted now. It usually takes no lock.
  bool AdmitsAll();
  // Logs and counts a refusal.
  Verdict Judge(const member::TxnView& txn);
  bool delays_any() const { return delays_any_.load(std::memory_order_relaxed); }
  void CountDelay() { delayed_writes_.Increment(); }
  // For a write that may be delayed no longer. Counts a refusal.
  bool AdmitOverdue(int64_t bytes);

  // Measures the store and decides anew. AdmitsAll does that too once enough was written, since a
  // writer can fill a small quota between two ticks.
  Observation Refresh();
  // As of the last Refresh. Empty unless growth counts.
  CountedPrefixes counted() const;

  const mvcc::UsageMeter& meter() const { return meter_; }
  // See PrefixMetrics. Empty while auth is on: /metrics asks for no permission to read keys.
  std::string MetricsText() const;

 private:
  Observation Observe() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CountGrowth(mvcc::UsageSample* usage) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void ReportChanges() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Verdict JudgePut(const member::PutView& put);
  bool Grows(const member::PutView& put) const;
  void ReportDelay(std::string_view prefix) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void ReportRefusal(std::string_view prefix);

  member::Member& member_;
  mvcc::UsageMeter& meter_;
  const ActionCounter refusals_begun_;
  prometheus::Counter& refused_writes_;
  prometheus::Counter& delayed_writes_;
  prometheus::Gauge& refused_prefixes_;
  prometheus::Gauge& data_ratio_;

  std::atomic<int64_t> refresh_at_written_bytes_{0};
  std::atomic<bool> admits_all_{true};
  std::atomic<bool> delays_any_{false};

  mutable base::Mutex mutex_;  // before the locks of the store
  Fill fill_ ABSL_GUARDED_BY(mutex_);
  int64_t overhead_bytes_ ABSL_GUARDED_BY(mutex_) = 0;  // of the db file, beyond keys and values
  Refusals refusals_ ABSL_GUARDED_BY(mutex_);
  CountedPrefixes counted_ ABSL_GUARDED_BY(mutex_);
  CountedPrefixes before_load_ ABSL_GUARDED_BY(mutex_);  // counted_ when the meter started over
  uint64_t loads_ ABSL_GUARDED_BY(mutex_) = 0;           // see mvcc::UsageSample
  PrefixSet reported_ ABSL_GUARDED_BY(mutex_);           // of refusals_, those that a write has met
  PrefixSet delayed_ ABSL_GUARDED_BY(mutex_);
  base::Duration next_delay_report_ ABSL_GUARDED_BY(mutex_) = base::Duration::min();
  // Of the overdue writes that may not have been applied yet, and when they will have been.
  int64_t overdue_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  base::Duration overdue_until_ ABSL_GUARDED_BY(mutex_) = base::Duration::min();
  bool reported_full_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace space
