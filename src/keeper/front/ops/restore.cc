#include "ops/restore.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <future>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "agent/history.h"
#include "base/progress.h"
#include "base/status.h"
#include "ops/host.h"
#include "ops/import.h"
#include "ops/live_state.h"
#include "ops/remains.h"
#include "ops/survey.h"

namespace ops {
namespace {

absl::StatusOr<std::vector<ledger::ReadableStore>> StoresToRead(const Backups& backups,
                                                                const std::string& only) {
  std::vector<ledger::ReadableStore> chosen = backups.readable();
  if (only.empty()) return chosen;
  std::erase_if(chosen, [&](const ledger::ReadableStore& store) { return store.name != only; });
  if (!chosen.empty()) return chosen;
  return Failure(kUsage, fmt::format("--from {}: no such store, or it cannot be opened", only));
}

}  // namespace

absl::StatusOr<RestoreResult> Restore(const Context& context, const RestoreRequest& request) {
  ASSIGN_OR_RETURN(const catalog::Target target, ParseTarget(context, request.point));
  restore::Options options = request.options;
  RETURN_IF_ERROR(RestoreFailure(PrepareDirectories(context, request.owner, &options)));
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context));
  ASSIGN_OR_RETURN(std::vector<ledger::ReadableStore> sources,
                   StoresToRead(backups, request.from_store));
  ASSIGN_OR_RETURN(const auto timeline, ParseTimeline(request.point.timeline));
  ASSIGN_OR_RETURN(const catalog::RestorePoint point,
                   FindPoint(context, backups, target, timeline, ChoiceOf(request.point)));

  const restore::Live live =
      LiveMembers(context, agent::ExpectedMarks(backups.inventory(), std::nullopt));
  RestoreResult result{.plan = PlanFor(context, backups, point),
                       .loss = restore::CountLoss(backups.inventory(), point, live),
                       .owner = options.owner};
  ASSIGN_OR_RETURN(const int64_t above_own, SafeRevisionAboveOwnBackups(context, backups));
  result.plan.safe_revision = std::max(
      above_own, restore::SafeRevision(backups.inventory(), context.env.clock.Wall(), live));
  // That nothing is lost is the one count on which somebody may give up the members' data. To
  // confirm it a member reads all of its db, so the restore begins meanwhile.
  const bool compares = result.loss.exact && result.loss.revisions == 0;
  const auto tell_plan = [&] {
    if (compares && !HasBackedUpState(context, backups.inventory(), point.timeline, point.revision))
      result.loss = restore::CountLoss(backups.inventory(), point, {});
    if (request.on_plan) request.on_plan(result.plan, result.loss);
  };
  const std::future<void> told =
      std::async(compares ? std::launch::async : std::launch::deferred, tell_plan);
  if (!compares) told.wait();
  // Whoever interrupts the command before it has told its plan must find nothing restored.
  options.before_publishing = [&](uint64_t) {
    const base::Progress progress("comparing");
    told.wait();
    return absl::OkStatus();
  };

  RecordingFetcher fetcher(context, backups, sources);
  auto report = restore::Run(context.env.files, context.env.clock, context.env.random, fetcher,
                             result.plan, options, {});
  told.wait();
  if (!report.ok()) {
    // With --from, another store may well have what this one lacks.
    if (!request.from_store.empty() || restore::IsUnproven(report.status()))
      return RestoreFailure(report.status());
    return RestoreFailure(
        WithWhatRemains(report.status(), backups.inventory(), fetcher.bad_copies()));
  }
  RestrictDirectories(context, options);
  TellAgeOfNewestHead(context, backups);
  result.report = *std::move(report);
  return result;
}

nlohmann::json ToJson(const RestoreResult& result) {
  const restore::Plan& plan = result.plan;
  const restore::Report& report = result.report;
  nlohmann::json out = {
      {"revision", plan.materials.revision},
      {"possibly", plan.possibly},
      {"shown_twice", plan.shown_twice},
      {"base", report.built.base},
      {"segments", report.built.segments},
      {"data_dir", report.data_dir},
      {"token", report.token},
      {"name", report.name},
      {"initial_cluster", report.initial_cluster},
      {"cluster_id", fmt::format("{:x}", report.cluster_id)},
      {"bumped_to", report.bumped_to},
      {"rows_replayed", report.built.replay.rows_added},
      {"replay_seconds", std::chrono::duration<double>(report.built.replay_time).count()},
      {"revisions_lost", result.loss.revisions},
      {"loss_exact", result.loss.exact},
      {"seconds_lost", std::chrono::duration<double>(plan.time_after).count()},
      {"seconds", std::chrono::duration<double>(report.took).count()}};
  if (report.built.proof.has_value()) {
    out["proof"] = {{"revision", report.built.proof->revision},
                    {"compact_revision", report.built.proof->compact_revision},
                    {"hash", report.built.proof->hash}};
  }
  out["proven"] = report.built.IsExact();
  if (const auto& proof = report.built.state_proof) {
    out["digest"] = {{"revision", proof->revision},
                     {"value", fmt::format("{:016x}", proof->state)}};
  }
  if (!report.built.storage_version.empty()) out["storage_version"] = report.built.storage_version;
  return out;
}

}  // namespace ops
