// The metrics of this layer. Thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "base/metrics.h"
#include "mvcc/usage_meter.h"
#include "space/policy.h"

namespace space {

// When autopilot last took `action`, as a Unix time.
prometheus::Gauge& LastActionGauge(base::Metrics& metrics, const std::string& action);

// Counts one kind of action. Copies count together; `metrics` outlives them all.
class ActionCounter {
 public:
  ActionCounter(base::Metrics& metrics, const base::Clock& clock, const std::string& action);
  void Count(bool succeeded = true) const;

 private:
  const base::Clock& clock_;
  prometheus::Counter& done_;
  prometheus::Counter& failed_;
  prometheus::Gauge& last_;
};

// Returns what logs and metrics call `prefix`. Only Kubernetes' are named, since they end before
// the name of any object; other keys may hold secrets anywhere, and are all "(other)". The text is
// printable ASCII, with \xNN for other bytes, blanks, quotes and backslashes.
std::string PrefixText(std::string_view prefix);

// Returns the series of the largest prefixes and of the refused ones, in Prometheus's text format.
// They come and go, which those of base::Metrics cannot.
std::string PrefixMetrics(const std::vector<mvcc::PrefixUsage>& usage,
                          const PrefixSet& refused_prefixes);

}  // namespace space
