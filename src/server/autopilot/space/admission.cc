#include "space/admission.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "base/log.h"
#include "mvcc/key_value.h"

namespace space {
namespace {

// kube-apiserver writes it before each compaction.
constexpr std::string_view kCompactionKey = "compact_rev_key";
constexpr int64_t kRefreshesPerLimit = 400;
constexpr int64_t kRefreshBytesMin = 64 << 10;
constexpr base::Duration kDelayReportInterval = std::chrono::minutes(1);
constexpr double kNearlyFullRatio = 0.95;

// Without these, a restarted API server has no endpoint, a new node or controller no lease, and
// another application no session. Kubernetes' other leased keys are events, which often run away.
bool IsRegistration(const member::PutView& put) {
  if (put.key.starts_with(mvcc::kKubernetesPrefix))
    return put.key.starts_with("/registry/masterleases/") ||
           put.key.starts_with("/registry/leases/");
  return put.lease != 0 && std::ssize(put.key) + std::ssize(put.value) <= kSmallWriteBytes;
}

}  // namespace

Admission::Admission(member::Member& member, mvcc::UsageMeter& meter, base::Metrics& metrics,
                     CountedPrefixes counted)
    : member_(member),
      meter_(meter),
      refusals_begun_(metrics, *member.options().clock, "refuse"),
      refused_writes_(
          metrics.Counter("engram_autopilot_refused_writes_total",
                          "Writes that were refused because their prefix fills the store.")),
      delayed_writes_(metrics.Counter("engram_autopilot_delayed_writes_total",
                                      "Times that a write waited for a compaction.")),
      refused_prefixes_(metrics.Gauge("engram_autopilot_refused_prefixes",
                                      "Prefixes whose growth is being refused.")),
      data_ratio_(metrics.Gauge("engram_autopilot_data_ratio",
                                "The db without its history, as a part of the quota.")),
      refusals_(RefusalsOf(counted, member.options().clock->Monotonic())),
      counted_(std::move(counted)) {}

bool Admission::AdmitsAll() {
  if (meter_.written_bytes() >= refresh_at_written_bytes_.load(std::memory_order_relaxed))
    Refresh();
  return admits_all_.load(std::memory_order_relaxed);
}

Observation Admission::Refresh() {
  const base::MutexLock lock(mutex_);
  Observation seen = Observe();
  fill_ = seen.fill;
  CountGrowth(&seen.usage);
  delayed_ = PrefixesToDelay(fill_, seen.usage.rows);
  admits_all_ = !refusals_.any() && delayed_.empty();
  delays_any_ = !delayed_.empty();
  refresh_at_written_bytes_ =
      meter_.written_bytes() + std::max(fill_.limit / kRefreshesPerLimit, kRefreshBytesMin);
  ReportChanges();
  return seen;
}

void Admission::CountGrowth(mvcc::UsageSample* usage) {
  if (std::exchange(loads_, usage->loads) != usage->loads) before_load_ = counted_;
  const bool counts = CountsGrowth(fill_, refusals_);
  if (!counts) {
    meter_.ResetGrowth();
    before_load_.clear();
  }
  AddEarlierGrowth(before_load_, usage->rows);
  const base::Duration now = member_.options().clock->Monotonic();
  refusals_ = NextRefusals(fill_, usage->rows, refusals_, now);
  counted_ = counts ? CountedOf(usage->rows, refusals_, now) : CountedPrefixes();
}

CountedPrefixes Admission::counted() const {
  const base::MutexLock lock(mutex_);
  return counted_;
}

Observation Admission::Observe() {
  const auto is_compacting = [this] { return member_.store().stats().compactions_running > 0; };
  Observation seen{.compacting = is_compacting()};
  const mvcc::BackendSizes sizes = member_.backend().sizes();
  seen.usage = meter_.Sample();
  seen.compacting = seen.compacting || is_compacting();

  Fill& fill = seen.fill;
  fill.limit = member_.quota_bytes() < 0 ? INT64_MAX : member_.quota_bytes();
  fill.used = static_cast<int64_t>(sizes.live_bytes + sizes.pending_bytes);
  // A compaction takes records off the meter before their pages are free.
  const mvcc::UsageCounts& total = seen.usage.total;
  if (!seen.compacting)
    overhead_bytes_ = fill.used - total.live_bytes - total.stored_history_bytes();
  fill.data = std::min(fill.used, total.live_bytes + overhead_bytes_);
  return seen;
}

void Admission::ReportChanges() {
  std::erase_if(reported_, [this](const std::string& prefix) ABSL_NO_THREAD_SAFETY_ANALYSIS {
    if (refusals_.prefixes.contains(prefix)) return false;
    LOG_INFO("autopilot: admitting growth again", {"prefix", PrefixText(prefix)});
    return true;
  });
  refused_prefixes_.Set(static_cast<double>(reported_.size()));

  const double ratio = static_cast<double>(fill_.data) / static_cast<double>(fill_.limit);
  data_ratio_.Set(ratio);
  if (!CountsGrowth(fill_, refusals_)) reported_full_ = false;
  if (ratio < kNearlyFullRatio || std::exchange(reported_full_, true)) return;
  LOG_WARN(
      "autopilot: the store is nearly full of live keys; find them with 'engramctl top' and delete "
      "some, or raise the limit",
      {"limit", "quota"}, {"limit-bytes", fill_.limit}, {"data-bytes", fill_.data});
}

Verdict Admission::Judge(const member::TxnView& txn) {
  Verdict verdict = Verdict::kAdmit;
  for (const std::vector<member::OpView>* branch : {&txn.success, &txn.failure}) {
    for (const member::OpView& op : *branch) {
      if (const auto* put = std::get_if<member::PutView>(&op))
        verdict = std::max(verdict, JudgePut(*put));
      if (const auto* nested = std::get_if<member::TxnView>(&op))
        verdict = std::max(verdict, Judge(*nested));
      if (verdict == Verdict::kRefuse) return verdict;
    }
  }
  return verdict;
}

Verdict Admission::JudgePut(const member::PutView& put) {
  if (put.key == kCompactionKey) return Verdict::kAdmit;
  const std::string_view prefix = meter_.RowOf(put.key);
  std::optional<std::string_view> refused_as;
  Verdict otherwise = Verdict::kAdmit;
  {
    const base::MutexLock lock(mutex_);
    if (refusals_.prefixes.contains(prefix)) refused_as = prefix;
    if (refusals_.pooled.contains(prefix)) refused_as = mvcc::ParentPrefix(prefix);
    if (delayed_.contains(prefix)) {
      otherwise = Verdict::kDelay;
      ReportDelay(prefix);
    } else if (!delayed_.empty() &&
               !AdmitsOverdue(fill_, fill_.free() / 2, std::ssize(put.value))) {
      // Growth that is not refused yet would take the last room before the compaction.
      otherwise = Verdict::kDelay;
      ReportDelay(*delayed_.begin());
    }
  }
  if (!refused_as.has_value() || IsRegistration(put) || !Grows(put)) return otherwise;
  ReportRefusal(*refused_as);
  return Verdict::kRefuse;
}

bool Admission::Grows(const member::PutView& put) const {
  if (put.ignore_value) return false;
  std::string stored;
  const auto found = member_.store().Range({.key = put.key}, &stored);
  // What cannot be read here is left to the apply loop, which reports it.
  if (!found.ok()) return false;
  if (found->returned == 0) return true;
  const auto old = mvcc::DecodeKeyValue(member::BytesField(stored, 2).value_or(""));
  return old.ok() && put.value.size() > old->value.size() + kSmallGrowthBytes;
}

bool Admission::AdmitOverdue(int64_t bytes) {
  const base::Duration now = member_.options().clock->Monotonic();
  const base::MutexLock lock(mutex_);
  if (now >= overdue_until_) {
    overdue_bytes_ = 0;
    overdue_until_ = now + member_.options().election_timeout();
  }
  if (!AdmitsOverdue(fill_, overdue_bytes_, bytes)) {
    refused_writes_.Increment();
    return false;
  }
  overdue_bytes_ += bytes;
  return true;
}

void Admission::ReportDelay(std::string_view prefix) {
  const base::Duration now = member_.options().clock->Monotonic();
  if (now < next_delay_report_) return;
  next_delay_report_ = now + kDelayReportInterval;
  LOG_WARN(
      "autopilot: delaying writes of a prefix whose history fills the store faster than it can be "
      "compacted; large ones may fail",
      {"prefix", PrefixText(prefix)}, {"limit", "quota"}, {"limit-bytes", fill_.limit},
      {"history-bytes", fill_.history()});
}

void Admission::ReportRefusal(std::string_view prefix) {
  refused_writes_.Increment();
  const base::MutexLock lock(mutex_);
  if (!reported_.emplace(prefix).second) return;
  refused_prefixes_.Set(static_cast<double>(reported_.size()));
  refusals_begun_.Count();
  LOG_WARN(
      "autopilot: refusing growth of a prefix that fills the store; find it with 'engramctl top', "
      "stop its writer and delete its keys, or raise the limit",
      {"prefix", PrefixText(prefix)}, {"limit", "quota"}, {"limit-bytes", fill_.limit},
      {"data-bytes", fill_.data});
}

std::string Admission::MetricsText() const {
  if (member_.auth().enabled()) return "";
  PrefixSet refused;
  {
    const base::MutexLock lock(mutex_);
    refused = reported_;
  }
  return PrefixMetrics(meter_.Sample().rows, refused);
}

}  // namespace space
