#include "service/verdict_jobs.h"

#include <memory>
#include <string>
#include <utility>

#include "base/log.h"
#include "base/status.h"
#include "repository/verdict_recorder.h"
#include "service/records_job.h"

namespace service {
namespace {

constexpr base::Duration kNoteVerdictEvery = std::chrono::seconds(1);
constexpr base::Duration kDeliverVerdictWithin = std::chrono::seconds(30);
constexpr base::Duration kDeliverLastVerdictWithin = std::chrono::seconds(3);

repository::NotedVerdict NotedVerdictOf(const agent::AgentReport& report, bool in_chart) {
  const agent::Verdict& verdict = report.verdict;
  repository::NotedVerdict noted{.rpo = verdict.rpo};
  if (report.state.timeline != catalog::Timeline()) noted.timeline = report.state.timeline.Name();
  for (const catalog::Risk& risk : verdict.risks) {
    // Each reader sees for itself which keeper is silent, and sooner.
    if (risk.kind != catalog::RiskKind::kKeeperSilent)
      noted.causes.push_back({risk.kind, risk.what});
  }
  if (verdict.drill.has_value() && !verdict.drill->passed)
    noted.failed_drill = {verdict.drill->began, verdict.drill->took};
  for (const catalog::Member& member : verdict.members) {
    // One that has not started yet has no name.
    if (in_chart && !member.name.empty()) noted.members.insert(member.name);
  }
  return noted;
}

agent::Job DeliveryJob(const agent::Context& context, const std::string& store,
                       const std::shared_ptr<repository::VerdictRecorder>& recorder,
                       const std::atomic<bool>& stopping) {
  const auto warn = [&context, store](const absl::Status& why) {
    LOG_WARN("cannot record the verdict", {"cluster", context.cluster.name}, {"store", store},
             {"error", why});
  };
  const auto step = [&context, store, recorder, &stopping, warn,
                     warned_at = std::optional<base::Duration>()]() mutable {
    const absl::Status delivered = recorder->Deliver(store, [&] {
      return stores::Deadline::In(context.env.clock, kDeliverVerdictWithin, &stopping);
    });
    const base::Duration now = context.env.clock.Monotonic();
    if (!delivered.ok() && !stopping &&
        (!warned_at.has_value() || now - *warned_at > std::chrono::hours(1))) {
      warned_at = now;
      warn(delivered);
    }
    return agent::kPollEvery;
  };
  const auto on_stop = [&context, store, recorder, warn] {
    recorder->Stop();
    const auto deadline = stores::Deadline::In(context.env.clock, kDeliverLastVerdictWithin);
    const absl::Status delivered = recorder->Deliver(store, [&] { return deadline; });
    if (!delivered.ok()) warn(delivered);
  };
  return {.step = step, .on_stop = on_stop};
}

}  // namespace

absl::StatusOr<std::function<void()>> AddVerdictJobs(agent::ClusterAgent& keeper,
                                                     const std::atomic<bool>& stopping) {
  const agent::Context& context = keeper.context();
  ASSIGN_OR_RETURN(const std::shared_ptr<repository::VerdictRecorder> recorder,
                   repository::VerdictRecorder::Open(
                       repository::Repository::Of(context.env, context.config, context.cluster,
                                                  {.cancelled = &stopping}),
                       repository::HostName(), kNoteVerdictEvery));
  const std::function<void()> note = [&keeper, &stopping, recorder] {
    const agent::AgentReport report = keeper.report();
    // What fails because the daemon ends is no risk.
    if (report.judged && !stopping)
      recorder->Note(NotedVerdictOf(report, keeper.context().config.chart));
  };
  keeper.AddJob({.step = [note] {
    note();
    return kNoteVerdictEvery;
  }});
  for (const std::string& store : context.cluster.stores) {
    keeper.AddJob(DeliveryJob(context, store, recorder, stopping));
    keeper.AddJob(RecordsJob(keeper, store, recorder, stopping));
  }
  return note;
}

}  // namespace service
