// plan: fixes what all hosts of a recovered cluster must agree on, and prints the runbook.
#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "backup.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/timetable.h"
#include "commands.h"
#include "host.h"
#include "maintenance/scratch.h"
#include "point.h"
#include "restore/database.h"
#include "restore/members.h"
#include "restore/recovery.h"
#include "restore/runbook.h"
#include "source.h"
#include "survey.h"

namespace keeper {
namespace {

constexpr base::Duration kSurvivorTimeout = std::chrono::minutes(10);

constexpr FlagSpec kPlanFlags[] = {
    {.name = "to", .type = FlagType::kString, .default_value = "latest", .help = kMomentHelp},
    kTimelineFlag,
    {.name = "members", .help = "the new cluster, name=peer-url,... (default: as in the backup)"},
    {.name = "data-dir",
     .help = "of each member (default: as in its host's etcd manifest, or /var/lib/etcd)"},
    kWalDirFlag,
    kOwnerFlag,
    {.name = "out", .help = "also write the plan into this file, for `apply`"},
};

restore::Access AccessOf(const Invocation& invocation, const Session& session) {
  const config::Cluster& cluster = *session.cluster;
  restore::Access access{.keeper_flags = SourceFlags(invocation),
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

// With a quorum nothing must be restored: a failed member is replaced from the others.
int PrintReplacement(const Session& session, const Survey& survey, const restore::Access& access) {
  std::vector<std::string> endpoints;
  for (const capture::MemberState& member : survey.answering) endpoints.push_back(member.endpoint);
  const size_t configured = session.cluster->endpoints.size();
  return Print(
      session, {{"alive", true}, {"answering", endpoints.size()}, {"endpoints", configured}}, [&] {
        return fmt::format(
            "The cluster is alive: {1} of {2} endpoints answer and there is a leader. Do not "
            "restore.\nTo roll it back all the same, give --to a revision or a time.\n"
            "If a member has failed, replace it:\n"
            "  1. {0} member list -w table        # shows its ID, NAME and PEER-URL\n"
            "  2. {0} member remove ID\n"
            "  3. {0} member add NAME --peer-urls PEER-URL --learner\n"
            "  4. on its host: move the old data directory away, then start the server with\n"
            "     --initial-cluster-state existing and the --initial-cluster that step 3 printed\n"
            "  5. {0} member promote ID           # the new ID, once it has caught up\n",
            restore::EtcdctlCommand(endpoints, access), endpoints.size(), configured);
      });
}

// For a cluster that was wiped or replaced while no keeper looked.
void WarnOfAnotherHistory(const catalog::Inventory& inventory, const Survey& survey) {
  if (inventory.timelines.empty() || !survey.confirmed.has_value()) return;
  const catalog::Timeline& current = inventory.timelines.back();
  const int64_t backed_up = catalog::Timetable(inventory, current).newest_revision();
  const restore::LiveMember& live = *survey.confirmed;
  if (live.cluster_id == current.cluster_id && live.revision >= backed_up) return;
  Warn(
      fmt::format("the running cluster ({:x}, revision {}) does not continue the backups ({:x}, "
                  "revision {}); to bring those back, add --to {}",
                  live.cluster_id, live.revision, current.cluster_id, backed_up, backed_up));
}

// Backs up a member that outlived the quorum and has more than the stores.
void SaveSurvivor(const Session& session, const Survey& survey, Known* known) {
  const capture::MemberState* newest = nullptr;
  for (const capture::MemberState& member : survey.answering) {
    if (newest == nullptr || member.revision > newest->revision) newest = &member;
  }
  if (newest == nullptr || !restore::IsAheadOfBackups(
                               known->catalog.inventory,
                               {.cluster_id = newest->cluster_id, .revision = newest->revision})) {
    return;
  }
  Inform(fmt::format("{} has revision {}, which is newer than the backups: taking its snapshot",
                     newest->endpoint, newest->revision));
  const absl::Status taken = TakeBackup(session, kSurvivorTimeout).status();
  if (!taken.ok()) {
    Warn(
        fmt::format("the survivor's snapshot failed: {}. Do not go on before `engram-keeper "
                    "backup` or `etcdctl snapshot save` has saved it",
                    base::Message(taken)));
  }
  // One store may have it although another one failed.
  auto catalog = LoadAgain(session, *known);
  if (!catalog.ok()) return Warn(base::Message(catalog.status()));
  known->catalog = *std::move(catalog);
}

absl::StatusOr<std::vector<cluster::Member>> RecordedMembers(const Session& session,
                                                             repository::Fetcher& fetcher,
                                                             const restore::Plan& plan) {
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(session.env, session.config.state_dir));
  const std::string db = base::JoinPath(folder->path(), "db");
  RETURN_IF_ERROR(
      restore::BuildDb(session.env.files, session.env.clock, fetcher, plan.materials, db, {})
          .status());
  ASSIGN_OR_RETURN(restore::DbFacts facts,
                   restore::ReadDbFacts(session.env.files, session.env.clock, db));
  auto voters = restore::VotersOf(facts.members);
  if (!voters.ok()) {
    return base::MakeStatus(voters.status().code(), "{}: give --members name=peer-url,...",
                            base::Message(voters.status()));
  }
  if (voters->size() < facts.members.size())
    Warn("learners are left out: add them again afterwards");
  return voters;
}

// What the bundles cannot decrypt, a line each; warns of it.
std::vector<std::string> CheckDecryption(const std::vector<restore::HostBundle>& bundles,
                                         const catalog::Object& snapshot) {
  std::vector<std::string> lacks;
  for (const restore::HostBundle& bundle : bundles) {
    for (const std::string& what : bundle.undecryptable) {
      lacks.push_back(fmt::format("{}: {}", bundle.origin, what));
    }
    if (bundle.unread.empty()) continue;
    Warn(
        fmt::format("what bundle {} holds, and whether it can decrypt what is restored, cannot be "
                    "told: {}",
                    bundle.name, bundle.unread));
  }
  for (const std::string& prefix : snapshot.encryptions) {
    if (!bundles.empty()) break;
    lacks.push_back(fmt::format("there is no bundle, and values are encrypted by `{}`", prefix));
  }
  for (const std::string& what : lacks) Warn("restored values cannot be decrypted: " + what);
  return lacks;
}

// `members` are those of --members; empty: none were given.
absl::StatusOr<restore::RecoveryPlan> MakeRecoveryPlan(const Session& session, const Known& known,
                                                       const catalog::RestorePoint& point,
                                                       const Survey& survey,
                                                       std::vector<cluster::Member> members,
                                                       const restore::HostFlags& host_flags) {
  const catalog::Inventory& inventory = known.catalog.inventory;
  const restore::Plan materials = PlanFor(session, known, point);
  repository::Fetcher fetcher = FetcherOf(session, known);
  if (members.empty()) {
    ASSIGN_OR_RETURN(members, RecordedMembers(session, fetcher, materials));
  }
  ASSIGN_OR_RETURN(const int64_t above_own, SafeRevisionAboveOwnBackups(session, known));
  const int64_t safe = restore::SafeRevision(inventory, session.env.clock.Wall(), survey.Live());
  restore::RecoveryPlan plan{
      .agreement = {.cluster = session.cluster->name,
                    .timeline = point.timeline,
                    .revision = point.revision,
                    .bump_to = std::max(safe, above_own),
                    .token = restore::NewToken(session.env.clock, session.env.random),
                    .initial_cluster = restore::InitialCluster(members)},
      .seen = point.seen.to,
      .snapshot_time = point.base->last_seen.to,
      .loss = restore::CountLoss(inventory, point, survey.Live()),
      .rollback = survey.has_quorum,
      .bundles = restore::ReadHostBundles(fetcher, inventory, *point.base),
      .bytes_to_fetch = materials.bytes_to_fetch,
      .proof_revision = point.proven == nullptr ? 0 : point.proof.to};
  ASSIGN_OR_RETURN(plan.members, restore::PlanMembers(members, plan.bundles,
                                                      session.cluster->endpoints, host_flags));
  plan.bundles = restore::BundlesInUse(std::move(plan.bundles), plan.members);
  plan.undecryptable = CheckDecryption(plan.bundles, *point.base);
  return plan;
}

int RunPlan(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const engramctl::FlagSet& flags = *invocation.flags;
  std::vector<cluster::Member> members;
  if (!flags.String("members").empty()) {
    auto parsed = restore::ParseMembers(flags.String("members"));
    if (!parsed.ok()) return Fail(base::Annotate(parsed.status(), "--members"));
    members = *std::move(parsed);
  }

  const restore::Access access = AccessOf(invocation, session);
  const bool latest = flags.String("to") == "latest" && flags.String("timeline").empty();
  const Survey survey = SurveyCluster(session);
  WarnOfSilent(survey);
  if (!survey.has_quorum && !survey.refusing.empty()) return Fail(kUnsafe, RefusingText(survey));

  Known known;
  const int loaded = LoadKnown(session, false, &known);
  // Replacing a member needs no backups. After a break in history, FindPoint says what to do.
  if (survey.has_quorum && latest && !catalog::FindAlarm(known.catalog.inventory).has_value()) {
    WarnOfAnotherHistory(known.catalog.inventory, survey);
    return PrintReplacement(session, survey, access);
  }
  if (loaded != kOk) return loaded;
  if (latest && !survey.has_quorum) SaveSurvivor(session, survey, &known);
  catalog::RestorePoint point;
  const int found = FindPoint(session, known, "--to", flags.String("to"), &point);
  if (found != kOk) return found;
  const auto plan = MakeRecoveryPlan(session, known, point, survey, std::move(members),
                                     {.data_dir = flags.String("data-dir"),
                                      .wal_dir = flags.String("wal-dir"),
                                      .owner = flags.String("owner")});
  if (!plan.ok()) return FailRestore(plan.status());

  const std::vector<restore::RunbookStep> steps = restore::MakeRunbook(*plan, access);
  nlohmann::json json = restore::PlanJson(*plan);
  json["steps"] = restore::RunbookJson(steps);
  if (!flags.String("out").empty()) {
    json["file"] = flags.String("out");
    const absl::Status written = base::WriteFileAtomically(
        session.env.files, flags.String("out"),
        json.dump(2, ' ', false, nlohmann::json::error_handler_t::replace) + "\n", 0600);
    if (!written.ok()) return Fail(kUsage, base::Message(written));
  }
  return Print(session, json, [&] { return restore::RunbookText(*plan, steps); });
}

}  // namespace

Command PlanCommand() {
  return {.name = "plan",
          .usage = "[cluster] [--to REVISION|TIME] [--members name=peer-url,...]",
          .summary = "Print the runbook that recovers a lost cluster, or rolls one back",
          .flags = kPlanFlags,
          .run = RunPlan};
}

}  // namespace keeper
