#include "agent/rollup_job.h"

#include <memory>

#include "base/log.h"
#include "base/status.h"
#include "repository/guard_names.h"

namespace agent {
namespace {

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

base::Duration RollUpJob::Step() {
  const absl::Status status = housekeeper_.Pass();
  // Logged once: a store without the right to delete stays so.
  if (news_.Is(base::Message(status)) && !status.ok() && !absl::IsCancelled(status)) {
    LOG_WARN("cannot roll up segments or shorten the log", {"cluster", context_.cluster.name},
             {"why", base::Message(status)});
  }
  return every();
}

}  // namespace agent
