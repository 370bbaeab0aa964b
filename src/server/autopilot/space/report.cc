#include "space/report.h"

#include <fmt/format.h>
#include <prometheus/metric_family.h>
#include <prometheus/text_serializer.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <utility>

namespace space {
namespace {

constexpr size_t kExportedPrefixesMax = 50;

}  // namespace

prometheus::Gauge& LastActionGauge(base::Metrics& metrics, const std::string& action) {
  return metrics.Gauge("engram_autopilot_last_action_timestamp_seconds",
                       "When autopilot last took this action; 0 if it knows of no such time.",
                       {{"action", action}});
}

ActionCounter::ActionCounter(base::Metrics& metrics, const base::Clock& clock,
                             const std::string& action)
    : clock_(clock),
      done_(metrics.Counter("engram_autopilot_actions_total", "Actions that autopilot has taken.",
                            {{"action", action}})),
      failed_(metrics.Counter("engram_autopilot_failures_total",
                              "Actions of autopilot that have failed.", {{"action", action}})),
      last_(LastActionGauge(metrics, action)) {}

void ActionCounter::Count(bool succeeded) const {
  if (!succeeded) return failed_.Increment();
  last_.Set(std::chrono::duration<double>(clock_.Wall()).count());
  done_.Increment();
}

std::string PrefixText(std::string_view prefix) {
  if (!prefix.starts_with(mvcc::kKubernetesPrefix)) return "(other)";
  std::string text;
  for (const char c : prefix) {
    const bool plain = c > ' ' && c <= '~' && c != '\\' && c != '"';
    text += plain ? std::string(1, c) : fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
  }
  return text;
}

std::string PrefixMetrics(const std::vector<mvcc::PrefixUsage>& usage,
                          const PrefixSet& refused_prefixes) {
  std::map<std::string, mvcc::UsageCounts> by_label;
  PrefixSet refused;
  for (const mvcc::PrefixUsage& row : usage) by_label[PrefixText(row.prefix)] += row.counts;
  for (const std::string& prefix : refused_prefixes) refused.insert(PrefixText(prefix));
  for (const std::string& label : refused) by_label.try_emplace(label);
  std::vector<mvcc::PrefixUsage> rows;
  for (const auto& [label, counts] : by_label) rows.push_back({label, counts});
  const auto rank = [&](const mvcc::PrefixUsage& row) {
    return std::pair(refused.contains(row.prefix),
                     row.counts.live_bytes + row.counts.history_bytes);
  };
  std::stable_sort(rows.begin(), rows.end(),
                   [&](const auto& a, const auto& b) { return rank(a) > rank(b); });
  rows.resize(std::min(rows.size(), std::max(kExportedPrefixesMax, refused.size())));

  using Type = prometheus::MetricType;
  std::vector<prometheus::MetricFamily> families;
  const auto add = [&](const char* name, const char* help, Type type, auto value) {
    prometheus::MetricFamily family{.name = name, .help = help, .type = type};
    for (const mvcc::PrefixUsage& row : rows) {
      prometheus::ClientMetric& series = family.metric.emplace_back();
      series.label = {{"prefix", row.prefix}};
      series.gauge.value = series.counter.value = static_cast<double>(value(row));
    }
    families.push_back(std::move(family));
  };
  add("engram_prefix_keys", "Keys that exist.", Type::Gauge,
      [](const auto& row) { return row.counts.keys; });
  add("engram_prefix_live_bytes", "Bytes of the keys that exist, with their values.", Type::Gauge,
      [](const auto& row) { return row.counts.live_bytes; });
  add("engram_prefix_history_bytes", "Bytes that a compaction would remove.", Type::Gauge,
      [](const auto& row) { return row.counts.history_bytes; });
  add("engram_prefix_writes_total", "Puts and deletes.", Type::Counter,
      [](const auto& row) { return row.counts.writes; });
  add("engram_prefix_written_bytes_total", "Bytes of puts and deletes.", Type::Counter,
      [](const auto& row) { return row.counts.written_bytes; });
  add("engram_prefix_refused", "1 if autopilot refuses its growth.", Type::Gauge,
      [&](const auto& row) { return refused.contains(row.prefix) ? 1 : 0; });
  return prometheus::TextSerializer().Serialize(families);
}

}  // namespace space
