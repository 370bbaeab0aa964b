#include "ops/recover_by_hand.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "agent/history.h"
#include "base/status.h"
#include "capture/membership.h"
#include "capture/quorum.h"
#include "catalog/breaks.h"
#include "maintenance/scratch.h"
#include "ops/backup.h"
#include "ops/backups.h"
#include "ops/command_target.h"
#include "ops/host.h"
#include "ops/import.h"
#include "ops/live_state.h"
#include "ops/recover_stores.h"
#include "ops/remains.h"
#include "ops/replaced_secrets.h"
#include "ops/survey.h"
#include "recover/endpoints.h"
#include "restore/database.h"
#include "restore/host_bundles.h"
#include "restore/members.h"

namespace ops {
namespace {

recover::Access RunbookAccess(const Context& context) {
  const config::Cluster& cluster = context.cluster;
  recover::Access access{.keeper_flags = context.source_flags,
                         .has_endpoints = !cluster.endpoints.empty(),
                         .ca_file = cluster.tls.ca_file,
                         .cert_file = cluster.tls.cert_file,
                         .key_file = cluster.tls.key_file};
  if (!IsOnPath(access.ctl)) access.ctl = "engramctl";
  if (cluster.user.has_value()) {
    access.user = cluster.user->name;
    if (cluster.user->password.source == config::Secret::Source::kFile) {
      access.password_file = cluster.user->password.where;
    }
  }
  return access;
}

// Names the directory stores, unless a bucket has the snapshot: a directory may be one host's disk.
recover::Access RunbookAccess(const Context& context, const catalog::RestorePoint& point) {
  recover::Access access = RunbookAccess(context);
  for (const std::string& name : *point.base->stores) {
    const config::Store* store = context.config.FindStore(name);
    if (store == nullptr || store->path.empty()) return RunbookAccess(context);
    access.folders.push_back(store->path);
  }
  return access;
}

// Empty unless they have distinct names.
std::vector<cluster::Member> VotersAmong(const std::vector<catalog::Member>& listed) {
  std::vector<cluster::Member> members;
  for (const catalog::Member& one : listed) {
    members.push_back({one.id, one.peer_urls, one.learner, one.name, one.client_urls});
  }
  return restore::VotersOf(members).value_or(std::vector<cluster::Member>());
}

recover::Observations ObservationsOf(const absl::StatusOr<Backups>& backups, const Survey& survey) {
  recover::Known known = backups.ok() ? KnownHistory(backups->inventory()) : recover::Known();
  TakeLiveMembers(survey.view, &known);
  std::vector<std::string> silent = survey.endpoints;
  std::erase(silent, survey.refusing);
  for (const capture::MemberState& member : survey.answering) std::erase(silent, member.endpoint);
  return recover::ObserveEndpoints(std::move(known), survey.view, silent);
}

void NoteUnseenHosts(const Context& context, const std::vector<std::string>& names) {
  if (names.empty()) return;
  context.messages.Note(fmt::format(
      "this plan assumes that the data of {} is lost, since {}. If a member is only stopped, start "
      "it; `{} --ssh ssh` looks at the hosts",
      fmt::join(names, ", "),
      context.cluster.endpoints.empty() ? "no endpoints are given" : "no endpoint shows it",
      ReadingCommand(context, "plan")));
}

std::vector<restore::HostBundle> BundlesForPoint(repository::Fetcher& fetcher,
                                                 const Backups& backups,
                                                 const catalog::RestorePoint& point,
                                                 const ChosenSecrets& secrets) {
  std::vector<restore::HostBundle> chosen;
  for (const catalog::HostBundles& host : restore::HostsNewestFirst(backups.inventory()))
    chosen.push_back(ReadBundleWith(secrets, fetcher, host, point));
  return chosen;
}

recover::Assumptions AssumptionsOf(const Context& context, const PlanRequest& request,
                                   const std::vector<restore::HostBundle>& bundles,
                                   std::vector<catalog::Member> listed) {
  recover::Assumptions assumed{
      .listed = std::move(listed), .endpoints = context.cluster.endpoints, .flags = request.host};
  // One that cannot be read is still named, and has a warning of its own.
  for (const restore::HostBundle& one : bundles) {
    assumed.bundles.push_back({.name = one.name,
                               .host = one.host,
                               .files = engine::FilesOfTar(one.tar).value_or(engine::FileSet())});
  }
  return assumed;
}

// Empty if no member is to be replaced.
absl::StatusOr<std::vector<recover::RunbookStep>> ReplacementSteps(
    const Context& context, const PlanRequest& request, const absl::StatusOr<Backups>& backups,
    recover::Plan plan, const std::vector<catalog::Member>& listed) {
  if (std::ranges::count(plan.members, recover::Treatment::kReplace, &recover::Member::treatment) ==
      0)
    return std::vector<recover::RunbookStep>();
  recover::Particulars particulars{
      .access = RunbookAccess(context),
      .restoration = {.cluster = context.cluster.name,
                      .token = restore::NewToken(context.env.clock, context.env.random)}};
  for (const catalog::Member& member : listed) particulars.ids[member.name] = member.id;
  if (backups.ok()) {
    RecordingFetcher fetcher(context, *backups);
    const catalog::Object no_values;
    particulars.bundles = BundlesForPoint(fetcher, *backups, {.base = &no_values}, {});
  }
  RETURN_IF_ERROR(
      recover::Assume(AssumptionsOf(context, request, particulars.bundles, listed), &plan));
  return recover::StepsByHand(plan, particulars);
}

recover::ClusterAlive AliveCluster(const Context& context, const Survey& survey) {
  std::vector<std::string> endpoints;
  endpoints.reserve(survey.answering.size());
  for (const capture::MemberState& member : survey.answering) endpoints.push_back(member.endpoint);
  return {.answering = endpoints.size(),
          .endpoints = survey.endpoints.size(),
          .recover_command = ReadingCommand(context, "recover"),
          .ctl_command = recover::EtcdctlCommand(endpoints, RunbookAccess(context))};
}

void SaveSurvivor(const Context& context, const PlanRequest& request, const Survey& survey,
                  Backups* backups) {
  const auto survivor = capture::ChooseSnapshotSource(survey.view.members, 0, {});
  if (!survivor.ok() ||
      !restore::IsAheadOfBackups(backups->inventory(), capture::MarkOf(*survivor)))
    return;
  const std::string found = fmt::format("{} has revision {}, which is newer than the backups",
                                        survivor->endpoint, survivor->revision);
  if (!request.save_survivor)
    return context.messages.Warn(
        fmt::format("{}: run `{}` first", found, ConfiguredCommand(context, "backup")));

  context.messages.Note(found + ": taking its snapshot");
  config::Cluster surveyed = context.cluster;
  surveyed.endpoints = survey.endpoints;
  const absl::StatusOr<BackupResult> saved = Backup({.env = context.env,
                                                     .config = context.config,
                                                     .cluster = surveyed,
                                                     .messages = context.messages,
                                                     .source_flags = context.source_flags},
                                                    {});
  absl::Status failure = saved.status();
  if (saved.ok() && !saved->restorable) failure = saved->outcome;
  // A running daemon takes the snapshot, from its own endpoints.
  if (failure.ok() && saved->taken.object.last_revision < survivor->revision)
    failure = absl::UnavailableError("it is not among the daemon's endpoints");
  if (!failure.ok()) {
    context.messages.Warn(
        fmt::format("the survivor's snapshot failed: {}. Do not continue until `etcdctl snapshot "
                    "save` has saved it, or use `{}`",
                    base::Message(failure), ReadingCommand(context, "recover")));
  }
  // One store may have it although another one failed.
  const absl::Status reloaded = backups->Reload();
  if (!reloaded.ok()) context.messages.Warn(std::string(base::Message(reloaded)));
}

// Builds the db even if `listed` names the members: damage must show before anybody stops them.
absl::StatusOr<std::vector<cluster::Member>> MembersOfPlan(
    const Context& context, repository::Fetcher& fetcher, const restore::Plan& plan,
    const std::vector<cluster::Member>& listed) {
  const repository::Environment& env = context.env;
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(env, context.config.state_dir));
  const std::string db = base::JoinPath(folder->path(), "db");
  ASSIGN_OR_RETURN(const restore::BuiltDb built,
                   restore::BuildUnproven(env.files, env.clock, fetcher, plan.materials, db, {}));
  if (built.unproven) {
    context.messages.Warn("no digest proves this restore point, so each `apply` needs --unproven");
  } else if (const absl::Status fit = restore::CheckFitToServe(built); !fit.ok()) {
    context.messages.Warn(fmt::format("for each `apply`: {}", base::Message(fit)));
  }
  if (!listed.empty()) return listed;
  ASSIGN_OR_RETURN(restore::DbFacts facts, restore::ReadDbFacts(env.files, env.clock, db));
  auto voters = restore::VotersOf(facts.members);
  if (!voters.ok()) {
    return base::MakeStatus(voters.status().code(), "{}: give --members name=peer-url,...",
                            base::Message(voters.status()));
  }
  if (voters->size() < facts.members.size()) {
    context.messages.Warn("learners are left out: add them again afterwards");
  }
  return voters;
}

// What the bundles cannot decrypt, a line each; warns of it.
std::vector<std::string> CheckDecryption(Messages& messages,
                                         const std::vector<restore::HostBundle>& bundles,
                                         const catalog::Object& snapshot,
                                         const ChosenSecrets& secrets) {
  std::vector<std::string> lacks = secrets.lacks;
  for (const restore::HostBundle& one : bundles) {
    for (const std::string& what : one.undecryptable)
      lacks.push_back(fmt::format("{}: {}", one.origin, what));
    if (one.unread.empty()) continue;
    messages.Warn(fmt::format(
        "cannot read bundle {}, so it is unknown whether it can decrypt the restored values: {}",
        one.name, one.unread));
  }
  for (const std::string& prefix : snapshot.encryptions) {
    if (!bundles.empty()) break;
    lacks.push_back(fmt::format("there is no bundle, and values are encrypted by `{}`", prefix));
  }
  for (const std::string& what : lacks)
    messages.Warn("restored values cannot be decrypted: " + what);
  return lacks;
}

// Empty `members`: those that a member has `listed`, or else those recorded in the backup.
absl::StatusOr<recover::Recovery> MakeRecovery(const Context& context, const PlanRequest& request,
                                               bool rolls_back, const Backups& backups,
                                               const catalog::RestorePoint& point,
                                               const Survey& survey,
                                               std::vector<cluster::Member> members,
                                               const std::vector<cluster::Member>& listed) {
  const catalog::Inventory& inventory = backups.inventory();
  const restore::Plan materials = PlanFor(context, backups, point);
  RecordingFetcher fetcher(context, backups);
  if (members.empty()) {
    auto recorded = MembersOfPlan(context, fetcher, materials, listed);
    // A disaster often comes with a full disk, and `apply` builds the db elsewhere.
    if (absl::IsResourceExhausted(recorded.status())) {
      context.messages.Warn(fmt::format(
          "the restore point is not tried, since the state directory {} lacks room for it",
          context.config.state_dir));
      recorded = listed.empty() ? VotersAmong(point.base->members) : listed;
      if (recorded->empty())
        return Failure(kUsage, "make room, or give --members name=peer-url,...");
    }
    if (!recorded.ok()) return WithWhatRemains(recorded.status(), inventory, fetcher.bad_copies());
    members = *std::move(recorded);
  }
  ASSIGN_OR_RETURN(const int64_t above_own, SafeRevisionAboveOwnBackups(context, backups));
  const restore::Live live = LiveOf(survey.view);
  const int64_t safe = restore::SafeRevision(inventory, context.env.clock.Wall(), live);

  restore::Loss loss = restore::CountLoss(inventory, point, live);
  if (loss.exact && loss.revisions == 0 &&
      !HasBackedUpState(context, inventory, point.timeline, point.revision)) {
    loss = restore::CountLoss(inventory, point, {});
  }

  const ChosenSecrets secrets = ChooseSecrets(context, backups, fetcher, point);
  recover::Recovery recovery{
      .particulars = {.access = RunbookAccess(context, point),
                      .restoration = {.cluster = context.cluster.name,
                                      .timeline = point.timeline,
                                      .revision = point.revision,
                                      .bump_to = std::max(safe, above_own),
                                      .token =
                                          restore::NewToken(context.env.clock, context.env.random),
                                      .initial_cluster = restore::InitialCluster(members),
                                      .state = point.expected.contested ? point.expected.state : 0},
                      .bundles = BundlesForPoint(fetcher, backups, point, secrets)},
      .seen = point.seen.to,
      .snapshot_time = point.base->last_seen.to,
      .loss = loss,
      .bytes_to_fetch = materials.bytes_to_fetch,
      .proof_revision = point.proven == nullptr ? 0 : point.proof.to};

  std::vector<catalog::Member> onto;
  onto.reserve(members.size());
  for (const cluster::Member& one : members)
    onto.push_back({one.id, one.name, one.peer_urls, one.client_urls});
  ASSIGN_OR_RETURN(recovery.plan, recover::RestoreOnto(onto, rolls_back ? point.Text() : "latest"));
  std::vector<restore::HostBundle>& bundles = recovery.particulars.bundles;
  RETURN_IF_ERROR(recover::Assume(AssumptionsOf(context, request, bundles, onto), &recovery.plan));
  // Once every member has a bundle, the others are of hosts and state directories that are gone.
  const auto is_used = [&](const std::string& name) {
    return std::ranges::count(recovery.plan.members, name, &recover::Member::bundle) > 0;
  };
  if (!is_used(""))
    std::erase_if(bundles, [&](const auto& bundle) { return !is_used(bundle.name); });
  recovery.particulars.undecryptable =
      CheckDecryption(context.messages, bundles, *point.base, secrets);
  return recovery;
}

// For `latest`. Nothing: the members have to be restored.
absl::StatusOr<std::optional<recover::ClusterAlive>> PlanWithoutRestore(
    const Context& context, const PlanRequest& request, const absl::StatusOr<Backups>& backups,
    const Survey& survey, const recover::Observations& seen) {
  const std::optional<capture::HistoryMark> live = LiveOf(survey.view).cluster;
  const bool shown = live.has_value() && live->quorum && !live->members.empty();
  const recover::Quorum quorum = !survey.has_quorum ? recover::Quorum::kNone
                                 : shown            ? recover::Quorum::kShown
                                                    : recover::Quorum::kLeaderKnown;
  const auto course = recover::CourseOf(seen, quorum, request.point_given);
  if (!course.ok()) return WithExit(kUnsafe, course.status());
  NoteUnseenHosts(context, course->unseen);
  if (!course->gives_up.empty()) context.messages.Warn("this plan gives up " + course->gives_up);
  // After a break in history, FindPoint says what to do.
  if (!course->is_alive || (backups.ok() && catalog::FindAlarm(backups->inventory())))
    return std::nullopt;

  if (!backups.ok())
    context.messages.Warn(
        fmt::format("the backups cannot be read: {}", base::Message(backups.status())));
  if (!course->refusal.empty()) context.messages.Warn(course->refusal);
  recover::ClusterAlive result = AliveCluster(context, survey);
  if (course->repair.has_value()) {
    ASSIGN_OR_RETURN(result.steps,
                     ReplacementSteps(context, request, backups, *course->repair, live->members));
  }
  return result;
}

}  // namespace

absl::StatusOr<recover::Printout> PlanByHand(const Context& context, const PlanRequest& request) {
  std::vector<cluster::Member> members;
  if (!request.members.empty()) {
    auto parsed = restore::ParseMembers(request.members);
    if (!parsed.ok()) return base::Annotate(parsed.status(), "--members");
    members = *std::move(parsed);
  }
  // Replacing a member needs no backups.
  const bool latest = request.point.at == "latest" && request.point.timeline.empty();
  absl::StatusOr<Backups> backups = OpenBackups(context);
  const capture::ExpectedHistory expected =
      backups.ok() ? agent::ExpectedMarks(backups->inventory(), std::nullopt)
                   : capture::ExpectedHistory();
  std::vector<std::string> peer_urls;
  for (const cluster::Member& one : members)
    peer_urls.insert(peer_urls.end(), one.peer_urls.begin(), one.peer_urls.end());
  const Survey survey = SurveyForRestore(context, expected, peer_urls);
  WarnOfPossibleMembers(context, survey);
  if (!survey.has_quorum && !survey.refusing.empty())
    return Failure(kUnsafe, RefusingText(context, survey));
  if (!survey.has_quorum && !survey.occupied.empty() && !request.point_given && members.empty()) {
    return Failure(kUnsafe,
                   fmt::format("a member may still run at {}: `{}` looks at the hosts, or add --to "
                               "latest to restore anyway",
                               survey.occupied.front(), ReadingCommand(context, "recover")));
  }
  if (const auto* split = std::get_if<capture::Ambiguous>(&survey.view.state)) {
    if (latest)
      return Failure(kUnsafe,
                     split->why + "; stop the wrong members, or give --to a revision or a time");
    context.messages.Warn(split->why + "; the backups hold only one part");
  }
  const recover::Observations seen = ObservationsOf(backups, survey);
  if (latest) {
    ASSIGN_OR_RETURN(const auto alive, PlanWithoutRestore(context, request, backups, survey, seen));
    if (alive.has_value()) return recover::Printout(*alive);
  }
  RETURN_IF_ERROR(backups.status());

  if (latest && !survey.has_quorum) SaveSurvivor(context, request, survey, &*backups);
  ASSIGN_OR_RETURN(const catalog::RestorePoint point, FindPoint(context, *backups, request.point));
  // The members may have changed since the point's snapshot.
  const std::vector<cluster::Member> listed = VotersAmong(recover::RosterOf(seen, {}).listed);
  auto recovery = MakeRecovery(context, request, survey.has_quorum && !latest, *backups, point,
                               survey, std::move(members), listed);
  if (!recovery.ok()) return RestoreFailure(recovery.status());
  TellAgeOfNewestHead(context, *backups);
  recovery->recover_command =
      ReadingCommand(context, "recover") +
      (latest ? "" : fmt::format(" --to {} --timeline {}", point.Text(), point.timeline.Name()));
  recovery->file = request.out_file;
  recover::Printout result = *std::move(recovery);

  if (!request.out_file.empty()) {
    const std::string json =
        recover::PrintoutJson(result).dump(2, ' ', false, nlohmann::json::error_handler_t::replace);
    RETURN_IF_ERROR(WithExit(
        kUsage, base::WriteFileAtomically(context.env.files, request.out_file, json + "\n", 0600)));
  }
  return result;
}

}  // namespace ops
