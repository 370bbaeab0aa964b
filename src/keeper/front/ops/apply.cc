#include "ops/apply.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>
#include <thread>
#include <utility>

#include "absl/functional/function_ref.h"
#include "agent/history.h"
#include "base/status.h"
#include "ops/backups.h"
#include "ops/host.h"
#include "ops/point.h"
#include "ops/survey.h"
#include "recover/plan_file.h"
#include "restore/destination.h"
#include "text/format.h"

namespace ops {
namespace {

constexpr base::Duration kStoppedPollEvery = std::chrono::milliseconds(500);

absl::StatusOr<recover::PlanFile> PlanOfRequest(const Context& context,
                                                const ApplyRequest& request) {
  auto plan = recover::ParsePlan(request.plan_json);
  if (plan.ok() && plan->restoration.cluster == context.cluster.name) return plan;
  return Failure(
      kUsage, fmt::format("{}: not a plan for {}: {}", request.plan_origin, context.cluster.name,
                          plan.ok() ? "it is for another cluster" : base::Message(plan.status())));
}

std::vector<std::string> PeerUrlsOf(const recover::PlanFile& plan) {
  std::vector<std::string> urls;
  for (const engine::MemberSetup& member : plan.members)
    urls.insert(urls.end(), member.peer_urls.begin(), member.peer_urls.end());
  return urls;
}

// AlreadyExists while a member responds whose cluster `is_old`, or one that cannot be identified.
absl::Status CheckStopped(const Context& context, const Survey& survey,
                          absl::FunctionRef<bool(uint64_t)> is_old) {
  for (const capture::MemberState& member : survey.answering) {
    if (!is_old(member.cluster_id)) continue;
    return base::MakeStatus(
        absl::StatusCode::kAlreadyExists,
        "refusing to restore: {} still responds and is not a member of this plan "
        "with the same data (split-brain risk); stop it first",
        member.endpoint);
  }
  return survey.refusing.empty() ? absl::OkStatus()
                                 : absl::AlreadyExistsError(RefusingText(context, survey));
}

// Repeats `check` while it returns AlreadyExists, for at most `timeout`.
absl::Status WaitUntilStopped(const Context& context, base::Duration timeout,
                              absl::FunctionRef<absl::Status()> check) {
  const base::Duration end = context.env.clock.Monotonic() + timeout;
  for (bool first = true;; first = false) {
    absl::Status status = check();
    if (!absl::IsAlreadyExists(status) || context.env.clock.Monotonic() >= end) return status;
    if (first) {
      context.messages.Note(
          fmt::format("waiting up to {}: {}", text::SpanText(timeout), base::Message(status)));
    }
    std::this_thread::sleep_for(kStoppedPollEvery);
  }
}

// The old cluster may have gone on since the plan was made. The new one's backups do not count.
absl::Status CheckBump(const catalog::Inventory& inventory, const recover::Restoration& agreed,
                       uint64_t new_cluster_id) {
  for (const catalog::Object& object : inventory.objects) {
    if (object.timeline.cluster_id == new_cluster_id || object.last_revision < agreed.bump_to)
      continue;
    return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                            "the plan is out of date: it bumps to revision {}, and the cluster has "
                            "reached {}; make a new plan for all hosts",
                            agreed.bump_to, object.last_revision);
  }
  return absl::OkStatus();
}

absl::StatusOr<restore::Options> OptionsOfMember(const Context& context,
                                                 const ApplyRequest& request,
                                                 const recover::Restoration& agreed,
                                                 const engine::MemberSetup& member) {
  restore::Options options{
      .data_dir = request.data_dir.empty() ? member.data_dir : request.data_dir,
      .wal_dir = request.wal_dir.empty() ? member.wal_dir : request.wal_dir,
      .name = member.name,
      .initial_cluster = agreed.initial_cluster,
      .token = agreed.token,
      .bump_to = agreed.bump_to,
      .unproven = request.unproven};
  if (options.data_dir.empty()) return Failure(kUsage, "apply: give --data-dir DIR");
  if (!request.move_old) return options;
  options.move_old_to = recover::OldDataName(agreed);
  if (base::Exists(context.env.files,
                   restore::RestoredMarker(options.data_dir, options.move_old_to))) {
    return Failure(kUnsafe, fmt::format("{} holds a member that is restored already by this plan; "
                                        "another member needs a --data-dir of its own",
                                        options.data_dir));
  }
  return options;
}

}  // namespace

absl::StatusOr<ApplyResult> Apply(const Context& context, const ApplyRequest& request) {
  ASSIGN_OR_RETURN(const recover::PlanFile plan, PlanOfRequest(context, request));
  const recover::Restoration& agreed = plan.restoration;
  const auto member = std::ranges::find(plan.members, request.member, &engine::MemberSetup::name);
  if (member == plan.members.end()) {
    return Failure(kUsage, fmt::format("--name {}: no such member; the plan has {}", request.member,
                                       agreed.initial_cluster));
  }
  ASSIGN_OR_RETURN(restore::Options options, OptionsOfMember(context, request, agreed, *member));
  if (context.cluster.endpoints.empty()) {
    context.messages.Warn(
        "no endpoints are given, so nothing checks that the old members on other hosts are "
        "stopped");
  }

  RETURN_IF_ERROR(RestoreFailure(WaitUntilStopped(context, request.wait, [&] {
    const auto is_old = [&](uint64_t id) { return id == agreed.timeline.cluster_id; };
    const absl::Status stopped = CheckStopped(context, SurveyCluster(context), is_old);
    const std::string& owner = request.owner.empty() ? member->owner : request.owner;
    return stopped.ok() ? PrepareDirectories(context, owner, &options) : stopped;
  })));
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context));
  ASSIGN_OR_RETURN(
      const catalog::RestorePoint point,
      FindPoint(context, backups, agreed.revision, agreed.timeline, {.state = agreed.state}));
  if (const int64_t newest = agent::MarkOf(backups.inventory(), agreed.timeline).revision;
      newest > agreed.revision) {
    context.messages.Warn(
        fmt::format("this plan restores revision {}, and the backups reach {}: unless it is meant "
                    "to roll back, make a new plan for all hosts",
                    agreed.revision, newest));
  }

  // New members on the other hosts may be running by now. Their cluster id depends on the data, so
  // it is only known once this member is built.
  options.before_publishing = [&](uint64_t new_id) {
    Survey survey;
    RETURN_IF_ERROR(WaitUntilStopped(context, request.wait, [&] {
      survey = SurveyForRestore(context, agent::ExpectedMarks(backups.inventory(), std::nullopt),
                                PeerUrlsOf(plan));
      return CheckStopped(context, survey, [&](uint64_t id) { return id != new_id; });
    }));
    WarnOfPossibleMembers(context, survey);
    return CheckBump(backups.inventory(), agreed, new_id);
  };
  RecordingFetcher fetcher(context, backups);
  auto report = restore::Run(context.env.files, context.env.clock, context.env.random, fetcher,
                             PlanFor(context, backups, point), options, {});
  if (!report.ok()) return RestoreFailure(report.status());
  RestrictDirectories(context, options);
  for (const std::string& note : report->built.notes) context.messages.Note(note);
  return ApplyResult{.revision = point.revision,
                     .data_dir = options.data_dir,
                     .report = *std::move(report),
                     .owner = options.owner};
}

nlohmann::json ToJson(const ApplyResult& result) {
  return {{"data_dir", result.data_dir},
          {"name", result.report.name},
          {"revision", result.revision},
          {"bumped_to", result.report.bumped_to},
          {"cluster_id", fmt::format("{:x}", result.report.cluster_id)},
          {"token", result.report.token}};
}

}  // namespace ops
