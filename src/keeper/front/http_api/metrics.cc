#include "http_api/metrics.h"

#include <algorithm>

namespace http_api {
namespace {

double InSeconds(base::Duration d) { return std::chrono::duration<double>(d).count(); }

void ExportCluster(const agent::AgentState& state, const agent::Verdict& verdict,
                   base::Metrics& metrics) {
  const base::MetricLabels labels = {{"cluster", state.cluster}};
  const auto set = [&](const char* name, const char* help, double value) {
    metrics.Gauge(name, help, labels).Set(value);
  };
  const auto count = [&](const char* name, const char* help, double total) {
    prometheus::Counter& counter = metrics.Counter(name, help, labels);
    counter.Increment(total - counter.Value());
  };
  set("engram_keeper_protected", "1 while the cluster is protected; `status` names the risks.",
      verdict.Protected() ? 1 : 0);
  set("engram_keeper_tested", "1 while a drill has passed with the present set-up.",
      verdict.tested ? 1 : 0);
  set("engram_keeper_backing_up",
      "1 while it is protected, or lacks only a drill of its set-up or a store on another disk.",
      verdict.BacksUp() ? 1 : 0);
  set("engram_keeper_quorum", "1 while the cluster serves a linearizable read.",
      verdict.quorum ? 1 : 0);
  set("engram_keeper_rpo_seconds", "Age of the newest time that a store can restore; -1: none.",
      verdict.rpo.has_value() ? InSeconds(*verdict.rpo) : -1);
  if (verdict.drill.has_value()) {
    set("engram_keeper_drill_success", "1 when the last drill passed.",
        verdict.drill->passed ? 1 : 0);
    set("engram_keeper_drill_rto_seconds", "How long the last drill took.",
        InSeconds(verdict.drill->took));
  }
  set("engram_keeper_clock_ahead_seconds",
      "By how much this machine's clock was set ahead and nothing confirmed it; negative: back.",
      InSeconds(state.clock.ahead));
  count("engram_keeper_clock_steps_total", "How often the clock was set, as this process saw it.",
        static_cast<double>(state.clock_steps));
  set("engram_keeper_guarded", "1 while the cluster is being backed up without an error.",
      state.error.empty() ? 1 : 0);
  set("engram_keeper_last_full_timestamp_seconds", "When the last snapshot was taken.",
      InSeconds(state.last_full_at));
  set("engram_keeper_last_full_revision", "Revision of the last snapshot.",
      static_cast<double>(state.last_full_revision));
  set("engram_keeper_newest_proven_timestamp_seconds", "Time of the newest proven snapshot.",
      InSeconds(state.newest_proven_at));
  set("engram_keeper_archived_revision", "The newest revision in a closed segment.",
      static_cast<double>(state.archived_revision));
  count("engram_keeper_archived_events_total", "Events archived by this process.",
        static_cast<double>(state.events));
  count("engram_keeper_holes_total", "Gaps in the archive found by this process.",
        static_cast<double>(state.holes));
  set("engram_keeper_suspect",
      "1 from a break in history or a suspect snapshot until it is accepted.",
      verdict.suspect ? 1 : 0);
  set("engram_keeper_spool_bytes", "Bytes that wait for a store.",
      static_cast<double>(state.spool_bytes));
  set("engram_keeper_source_paused", "1 while a snapshot is paused for an overloaded member.",
      state.paused ? 1 : 0);
  count("engram_keeper_source_pauses_total", "Snapshot pauses in this process.",
        static_cast<double>(state.pauses));
  count("engram_keeper_source_paused_seconds_total", "Total time of snapshot pauses.",
        InSeconds(state.paused_for));
  set("engram_keeper_retention_ok",
      "0 when the last run of retention could not delete all expired objects.",
      state.retention.stopped.empty() ? 1 : 0);
  set("engram_keeper_retention_last_timestamp_seconds", "When retention last ran; 0: never.",
      InSeconds(state.retention.at));
  count("engram_keeper_pruned_objects_total", "Objects that retention deleted, by this process.",
        static_cast<double>(state.pruned_objects));
  count("engram_keeper_pruned_bytes_total", "Bytes that retention deleted, by this process.",
        static_cast<double>(state.pruned_bytes));
  if (state.certificate_expiry_days.has_value()) {
    set("engram_keeper_certificate_expiry_days", "Days until the first certificate expires.",
        static_cast<double>(*state.certificate_expiry_days));
  }
  for (const depot::StoreState& store : state.stores) {
    const base::MetricLabels of_store = {{"cluster", state.cluster}, {"store", store.name}};
    metrics.Gauge("engram_keeper_store_up", "1 when the last attempt succeeded.", of_store)
        .Set(store.up ? 1 : 0);
    metrics
        .Gauge("engram_keeper_store_behind_objects", "Objects the store does not have yet.",
               of_store)
        .Set(static_cast<double>(store.objects_waiting));
    metrics
        .Gauge("engram_keeper_store_behind_seconds", "How long the oldest of them waits.", of_store)
        .Set(InSeconds(store.behind));
  }
}

}  // namespace

void ExportMetrics(const std::vector<std::unique_ptr<agent::ClusterAgent>>& agents,
                   base::Metrics& metrics) {
  metrics.OnScrape([&agents, &metrics] {
    for (const auto& one : agents) {
      const agent::AgentReport report = one->report();
      ExportCluster(report.state, report.verdict, metrics);
    }
  });
}

}  // namespace http_api
