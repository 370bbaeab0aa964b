#include "agent/rollup_job.h"

#include <algorithm>
#include <memory>
#include <optional>

#include "agent/daemon_files.h"
#include "base/log.h"
#include "base/status.h"
#include "repository/guard_names.h"

namespace agent {
namespace {

// After a start or an outage of a store, the spool is uploaded first.
constexpr base::Duration kPauseMin = std::chrono::seconds(10);

// Keeps the whole writer open.
std::shared_ptr<ledger::LogWriter> LogOfWriter(const std::shared_ptr<TimelineWriter>& writer) {
  return {writer, writer->log.get()};
}

}  // namespace

RollUpJob::RollUpJob(const Context& context, TimelineTracker& tracker, TimelineWriters& writers)
    : context_(context),
      housekeeper_(
          context.backups, context.PathOf(repository::kContainerName),
          [&tracker] { return LogOfWriter(tracker.current()->writer()); },
          [&writers](const catalog::Timeline& timeline)
              -> absl::StatusOr<std::shared_ptr<ledger::LogWriter>> {
            ASSIGN_OR_RETURN(const auto writer,
                             writers.Started(timeline, "its segments are rolled up"));
            return LogOfWriter(writer);
          },
          &context.scheduler.stopping(),
          [&context](base::Duration time) { return context.scheduler.Sleep(time); }) {}

base::Duration RollUpJob::Resume() {
  const base::Duration every = housekeeper_.every();
  const std::optional<catalog::Time> due =
      LoadRollUpsDue(context_.env, context_.config.state_dir, context_.cluster.name);
  const base::Duration left = due.has_value() ? *due - context_.env.clock.Wall() : every;
  return Schedule(std::min(every, std::max(left, kPauseMin)));
}

base::Duration RollUpJob::Step() {
  const absl::Status status = housekeeper_.Pass();
  // Logged once: a store without the right to delete stays so.
  if (news_.Is(base::Message(status)) && !status.ok() && !absl::IsCancelled(status)) {
    LOG_WARN("cannot roll up segments or shorten the log", {"cluster", context_.cluster.name},
             {"why", base::Message(status)});
  }
  const base::Duration every = housekeeper_.every();
  if (context_.scheduler.stopping()) return every;  // the pass stays due

  // What waits to be rolled up makes each pass longer, and so more likely to meet the next outage.
  retry_after_ =
      status.ok() ? base::Duration(0) : std::min(every, std::max(2 * retry_after_, kPauseMin));
  return Schedule(status.ok() ? every : retry_after_);
}

base::Duration RollUpJob::Schedule(base::Duration pause) const {
  const absl::Status saved =
      SaveRollUpsDue(context_.env, context_.config.state_dir, context_.cluster.name,
                     context_.env.clock.Wall() + pause);
  if (!saved.ok()) {
    LOG_WARN("cannot save the schedule of roll-ups", {"cluster", context_.cluster.name},
             {"error", saved});
  }
  return pause;
}

}  // namespace agent
