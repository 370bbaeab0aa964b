// apply: makes this host's member of the cluster that a plan describes.
#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <thread>

#include "base/status.h"
#include "commands.h"
#include "host.h"
#include "restore/destination.h"
#include "restore/recovery.h"
#include "restore/restore.h"
#include "survey.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr base::Duration kStoppedPoll = std::chrono::milliseconds(500);

constexpr FlagSpec kApplyFlags[] = {
    {.name = "plan", .help = "the file that `plan --out` wrote; - reads standard input"},
    {.name = "name", .help = "which of its members this host is"},
    {.name = "data-dir", .help = "where to make the member (default: the plan's)"},
    kWalDirFlag,
    kOwnerFlag,
    {.name = "move-old",
     .type = FlagType::kBool,
     .help = "move the old member and its WAL to a folder before-TOKEN in their directories"},
    {.name = "wait",
     .type = FlagType::kDuration,
     .default_value = "0s",
     .help = "how long to wait for the old members to stop"},
    {.name = "unproven", .type = FlagType::kBool, .help = "restore although nothing proves it"},
};

absl::StatusOr<restore::PlanFile> ReadPlan(const Session& session, const std::string& path) {
  std::string json;
  if (path == "-") {
    json.resize(restore::kPlanBytesMax + 1);
    json.resize(std::fread(json.data(), 1, json.size(), stdin));
  } else {
    ASSIGN_OR_RETURN(json, base::ReadFile(session.env.files, path));
  }
  auto plan = restore::ParsePlan(json);
  if (plan.ok() && plan->agreement.cluster == session.cluster->name) return plan;
  return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{}: no plan for {}: {}", path,
                          session.cluster->name,
                          plan.ok() ? "it is for another cluster" : base::Message(plan.status()));
}

// AlreadyExists while a member answers whose cluster `is_old`, or one that cannot be identified.
absl::Status CheckStopped(const Survey& survey, absl::FunctionRef<bool(uint64_t)> is_old) {
  for (const capture::MemberState& member : survey.answering) {
    if (!is_old(member.cluster_id)) continue;
    return base::MakeStatus(
        absl::StatusCode::kAlreadyExists,
        "refusing to restore: {} still answers and is not a member of this plan "
        "with the same data (split-brain risk); stop it first",
        member.endpoint);
  }
  return survey.refusing.empty() ? absl::OkStatus()
                                 : absl::AlreadyExistsError(RefusingText(survey));
}

// Repeats `check` while it says AlreadyExists, for at most `timeout`.
absl::Status WaitUntilStopped(base::Clock& clock, base::Duration timeout,
                              absl::FunctionRef<absl::Status()> check) {
  const base::Duration end = clock.Monotonic() + timeout;
  for (bool first = true;; first = false) {
    absl::Status status = check();
    if (!absl::IsAlreadyExists(status) || clock.Monotonic() >= end) return status;
    if (first)
      Inform(fmt::format("waiting up to {}: {}", SpanText(timeout), base::Message(status)));
    std::this_thread::sleep_for(kStoppedPoll);
  }
}

// The old cluster may have gone on since the plan was made. The new one's backups do not count.
absl::Status CheckBump(const catalog::Inventory& inventory, const restore::Agreement& agreed,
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

int RunApply(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = *invocation.flags;
  if (flags.String("plan").empty() || flags.String("name").empty()) {
    return Fail(kUsage, "apply: give --plan FILE and --name MEMBER");
  }
  const auto plan = ReadPlan(session, flags.String("plan"));
  if (!plan.ok()) return Fail(kUsage, base::Message(plan.status()));
  const restore::Agreement& agreed = plan->agreement;
  const auto member = std::find_if(plan->members.begin(), plan->members.end(),
                                   [&](const auto& m) { return m.name == flags.String("name"); });
  if (member == plan->members.end()) {
    return Fail(kUsage, fmt::format("--name {}: the plan has {}", flags.String("name"),
                                    agreed.initial_cluster));
  }

  const auto flag_or = [&](const char* flag, const std::string& planned) {
    return flags.String(flag).empty() ? planned : flags.String(flag);
  };
  restore::Options options{.data_dir = flag_or("data-dir", member->data_dir),
                           .wal_dir = flag_or("wal-dir", member->wal_dir),
                           .name = member->name,
                           .initial_cluster = agreed.initial_cluster,
                           .token = agreed.token,
                           .bump_to = agreed.bump_to,
                           .unproven = flags.Bool("unproven")};
  if (options.data_dir.empty()) return Fail(kUsage, "apply: give --data-dir DIR");
  if (flags.Bool("move-old")) {
    options.move_old_to = restore::OldDataName(agreed);
    // No waiting changes this.
    if (base::Exists(session.env.files,
                     restore::RestoredMarker(options.data_dir, options.move_old_to))) {
      return Fail(kUnsafe, fmt::format("{} is restored already", options.data_dir));
    }
  }
  if (session.cluster->endpoints.empty()) {
    Warn(
        "no endpoints are given, so nothing checks that the old members on other hosts are "
        "stopped");
  }

  // New members of the other hosts may run by now. Their cluster id depends on the data, so it is
  // only known once this member is built.
  const auto wait = [&](absl::FunctionRef<absl::Status()> check) {
    return WaitUntilStopped(session.env.clock, flags.Duration("wait"), check);
  };
  const absl::Status ready = wait([&] {
    RETURN_IF_ERROR(CheckStopped(SurveyCluster(session),
                                 [&](uint64_t id) { return id == agreed.timeline.cluster_id; }));
    return PrepareDirectories(session, flag_or("owner", member->owner), &options);
  });
  if (!ready.ok()) return FailRestore(ready);
  Known known;
  options.before_publishing = [&](uint64_t new_id) {
    Survey survey;
    RETURN_IF_ERROR(wait([&] {
      survey = SurveyCluster(session);
      return CheckStopped(survey, [&](uint64_t id) { return id != new_id; });
    }));
    WarnOfSilent(survey);
    return CheckBump(known.catalog.inventory, agreed, new_id);
  };

  const int loaded = LoadKnown(session, false, &known);
  if (loaded != kOk) return loaded;
  catalog::RestorePoint point;
  const int found = FindPoint(session, known, agreed.revision, agreed.timeline, &point);
  if (found != kOk) return found;
  repository::Fetcher fetcher = FetcherOf(session, known);
  const auto report = restore::Run(session.env.files, session.env.clock, session.env.random,
                                   fetcher, PlanFor(session, known, point), options, {});
  if (!report.ok()) return FailRestore(report.status());
  RestrictDirectories(options);
  for (const std::string& note : report->built.notes) Inform(note);
  return Print(
      session,
      {{"data_dir", options.data_dir},
       {"name", member->name},
       {"revision", point.revision},
       {"bumped_to", report->bumped_to},
       {"cluster_id", fmt::format("{:x}", report->cluster_id)},
       {"token", report->token}},
      [&] {
        return fmt::format(
            "ready      {} holds member {} of cluster {:x} at revision {} (bumped to {}){}\n",
            text::Escape(options.data_dir), text::Escape(member->name), report->cluster_id,
            point.revision, report->bumped_to, OwnerText(options));
      });
}

}  // namespace

Command ApplyCommand() {
  return {.name = "apply",
          .usage = "[cluster] --plan FILE --name MEMBER",
          .summary = "Make this host's member of the recovered cluster",
          .flags = kApplyFlags,
          .run = RunApply};
}

}  // namespace keeper
