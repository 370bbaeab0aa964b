#include "ops/prune.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <string>

#include "base/status.h"
#include "maintenance/prune.h"
#include "maintenance/repair.h"
#include "ops/backups.h"
#include "ops/command_target.h"
#include "ops/setup_records.h"
#include "ops/status.h"
#include "repository/dated_records.h"
#include "repository/setup_records.h"
#include "restore/history_reader.h"
#include "text/escape.h"
#include "text/format.h"

namespace ops {
namespace {

absl::Status ExecutePruning(const Context& context, const Backups& backups,
                            const catalog::RetentionPlan& plan, PruneResult* result) {
  const auto note = [&](const catalog::Timeline& timeline, const std::vector<ledger::Fact>& facts) {
    return backups.Note(timeline, facts);
  };
  ASSIGN_OR_RETURN(const maintenance::PruneResult pruned, maintenance::Prune(backups, plan, note));
  for (const auto& [store, why] : pruned.refused) {
    context.messages.Warn(
        fmt::format("store {} did not delete its copies: {}", store, base::Message(why)));
  }
  result->kept += std::erase_if(result->deletions, [&](const PruneResult::Deletion& one) {
    return !pruned.deleted.contains(one.name);
  });
  result->kept -= pruned.left_in_stores;
  result->left_in_stores = pruned.left_in_stores;
  result->leftovers = pruned.leftovers;
  result->executed = true;
  if (!pruned.withheld.empty()) return Failure(kDamaged, pruned.withheld);
  if (!pruned.refused.empty())
    return Failure(kUnreachable, "some copies were not deleted; the next run tries again");

  absl::StatusOr<Backups> left = backups.Read();
  absl::Status tidied = left.status();
  if (left.ok()) {
    tidied = maintenance::CheckpointIfDue(*left);
    tidied.Update(repository::ExpireRecords(*left, context.env.clock.Wall()));
  }
  if (!tidied.ok())
    context.messages.Warn(fmt::format("the logs are not shortened: {}", base::Message(tidied)));
  return absl::OkStatus();
}

absl::Status Stopped(const Context& context, const std::string& why,
                     const maintenance::FreedRoom& freed) {
  for (const std::string& name : freed.last_copies)
    context.messages.Warn("deleted the last copy of " + name);
  if (!freed.failure.ok())
    context.messages.Warn(fmt::format("cannot make more room: {}", base::Message(freed.failure)));
  if (freed.objects == 0) return Failure(kUnsafe, "nothing is pruned: " + text::Escape(why));
  return Failure(
      kUnsafe,
      fmt::format("deleted {} from a disk that is short of room; nothing else is pruned: {}",
                  text::Counted(freed.objects, "expired object"), text::Escape(why)));
}

}  // namespace

absl::StatusOr<PruneResult> Prune(const Context& context, const PruneRequest& request) {
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context, Purpose::kPrune));
  const maintenance::ClockState clock =
      SavedState(context.env, context.config, context.cluster).clock;
  const catalog::Time now = context.env.clock.Wall();
  const maintenance::StoreClocks clocks = maintenance::AskClocks(context.env, backups.stores());
  ASSIGN_OR_RETURN(const config::Retention longest, repository::RetentionInForce(backups));
  const bool shortens = request.shorten && longest != context.cluster.retention;
  if (!request.shorten) TellOfLongerRetention(context, longest);
  const catalog::RetentionPlan plan =
      maintenance::PlanPruning(now, clocks, clock, shortens ? context.cluster.retention : longest,
                               backups.stores(), backups.catalog(), request.clock_is_right);
  if (const auto& timelines = backups.inventory().timelines;
      !timelines.empty() && plan.stopped.empty()) {
    if (const std::string why = restore::WhyForked(backups, timelines.back()); !why.empty()) {
      return Stopped(
          context,
          fmt::format("{}; run `{}`, which gives the running cluster a timeline of its own", why,
                      ConfiguredCommand(context, "backup")),
          {});
    }
  }
  if (!plan.stopped.empty()) {
    return Stopped(context, plan.stopped,
                   request.execute
                       ? maintenance::FreeRoom(backups, now, clocks, clock, request.clock_is_right)
                       : maintenance::FreedRoom());
  }

  PruneResult result{.kept = plan.keeps.size()};
  for (const catalog::Deletion& deletion : plan.deletions) {
    result.deletions.push_back(
        {.name = deletion.name, .stored_bytes = deletion.stored_bytes, .why = deletion.why});
  }
  if (request.execute) result.outcome = ExecutePruning(context, backups, plan, &result);
  // Last, since a full store takes the record only now.
  if (request.execute && shortens) result.outcome.Update(repository::ShortenRetention(backups));
  return result;
}

nlohmann::json ToJson(const PruneResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const PruneResult::Deletion& one : result.deletions) {
    out.push_back({{"name", one.name}, {"stored_bytes", one.stored_bytes}, {"why", one.why}});
  }
  return out;
}

}  // namespace ops
