// keys rotate, keys upgrade, store move.
#include "rotate.h"

#include <fmt/format.h>

#include "base/status.h"
#include "host_job.h"
#include "local_keepers.h"
#include "ops/move_job.h"
#include "ops/rotate_job.h"

namespace keeper {
namespace {

constexpr FlagSpec kStolenFlag = {
    .name = "stolen",
    .type = FlagType::kBool,
    .help = "a node or the kit was stolen: revoke all earlier keys, and write a new kit"};
constexpr FlagSpec kRotateFlags[] = {kStolenFlag, kJobHostFlag, kGoneFlag,       kSshFlag,
                                     kJobYesFlag, kPrintFlag,   kJobTimeoutFlag, kKeeperFlag};
constexpr FlagSpec kUpgradeFlags[] = {kJobHostFlag, kGoneFlag,       kSshFlag,   kJobYesFlag,
                                      kPrintFlag,   kJobTimeoutFlag, kKeeperFlag};
constexpr FlagSpec kMoveFlags[] = {kLeaveFlag, kToOptionFlag,   kJobHostFlag,
                                   kGoneFlag,  kSshFlag,        kJobYesFlag,
                                   kPrintFlag, kJobTimeoutFlag, kKeeperFlag};

// The named one, or all if `name` is empty or the job `covers_all`.
absl::StatusOr<std::vector<ops::Context>> ContextsOfKit(Session& session, const std::string& name,
                                                        bool covers_all) {
  if (!name.empty() && session.config.FindCluster(name) == nullptr)
    return ops::Failure(kUsage, fmt::format("the kit has no cluster `{}`", name));
  std::vector<ops::Context> contexts;
  for (const config::Cluster& cluster : session.config.clusters) {
    session.cluster = &cluster;
    if (covers_all || name.empty() || cluster.name == name) contexts.push_back(session.context());
  }
  return contexts;
}

// `job` gets the clusters and the request.
template <typename Job>
int RunOverSsh(Session& session, const std::string& cluster, bool covers_all,
               const std::string& last_words, Job job) {
  const auto hosts = HostsOfFlags(session);
  if (!hosts.ok()) return Fail(hosts.status());
  const auto contexts = ContextsOfKit(session, cluster, covers_all);
  if (!contexts.ok()) return Fail(contexts.status());
  const absl::StatusOr<ops::KeepersResult> result =
      job(*contexts, ops::KeepersRequest{.hosts = *hosts, .hosts_of = cluster});
  if (!result.ok()) return Fail(result.status());
  const std::optional<ops::OpenedKit>& kit = result->kit;
  if (!kit.has_value()) return PrintJob(session, result->job, "");
  return PrintJob(session, result->job, last_words + ops::SaveKitText(*kit),
                  {{"recovery_kit", kit->path}, {"new_kit", kit->must_be_saved}});
}

// Nothing if the keepers are reached over ssh.
std::optional<int> RunLocally(const Invocation& invocation, const std::function<int()>& run) {
  if (!Given(*invocation.flags, kKeeperFlag.name)) return std::nullopt;
  for (const FlagSpec& flag : {kJobHostFlag, kGoneFlag, kPrintFlag}) {
    if (invocation.flags->Changed(flag.name))
      return Fail(kUsage, fmt::format("--{} does not go with --keeper", flag.name));
  }
  return run();
}

int RunRenewal(const Invocation& invocation, ops::Renewal why) {
  if (const auto local =
          RunLocally(invocation, [&] { return RotateLocalKeepers(invocation, why); }))
    return *local;
  Session session;
  if (const int opened = Open(invocation, &session, 1); opened != kOk) return opened;
  const char* const last_words[] = {
      "The kit signs for the keepers, and a drill has passed.\n",
      "The keepers have new keys, and a drill has passed with them.\n",
      "The old keys are revoked. Where a keeper is left, a drill has passed with the new ones.\n"
      "The thief can still read the earlier backups, and delete any: replace the credentials of "
      "the stores.\n`store move` to the same bucket, with --to-option credentials_file=FILE, gives "
      "the keepers a new access key.\n"};
  return RunOverSsh(session, session.words.empty() ? "" : session.words.front(),
                    /*covers_all=*/why == ops::Renewal::kStolen,
                    last_words[static_cast<size_t>(why)],
                    [&](const auto& clusters, const ops::KeepersRequest& request) {
                      return ops::RotateKeys(clusters, request, why);
                    });
}

int RunRotate(const Invocation& invocation) {
  return RunRenewal(invocation, invocation.flags->Bool(kStolenFlag.name) ? ops::Renewal::kStolen
                                                                         : ops::Renewal::kRoutine);
}

int RunUpgrade(const Invocation& invocation) {
  return RunRenewal(invocation, ops::Renewal::kUpgrade);
}

int RunMove(const Invocation& invocation) {
  if (const auto local = RunLocally(invocation, [&] { return MoveLocalKeepers(invocation); }))
    return *local;
  Session session;
  if (const int opened = Open(invocation, &session, 2); opened != kOk) return opened;
  if (session.words.empty()) return Fail(kUsage, "store move: give the new store");
  const ops::StoreMove move{.from = session.flags().String(kLeaveFlag.name),
                            .to = {session.words.back(), session.flags().List(kToOptionFlag.name)}};
  return RunOverSsh(
      session, session.words.size() > 1 ? session.words.front() : "", /*covers_all=*/false,
      "The keepers write to that store, and a drill has passed. Nothing was deleted.\n",
      [&](const auto& clusters,
          const ops::KeepersRequest& request) -> absl::StatusOr<ops::KeepersResult> {
        ASSIGN_OR_RETURN(ops::KeepersResult result, ops::MoveStore(clusters, request, move));
        if (result.kit.has_value()) RETURN_IF_ERROR(AuditAlsoIn(move.to));
        return result;
      });
}

}  // namespace

Command RotateCommand() {
  return {.name = "rotate",
          .usage = "[cluster] --kit FILE [--stolen]",
          .summary = "Give every keeper new keys",
          .flags = kRotateFlags,
          .run = RunRotate};
}

Command UpgradeCommand() {
  return {.name = "upgrade",
          .usage = "[cluster] --kit FILE",
          .summary = "Give a recovery kit of release 0.3 its signing key",
          .flags = kUpgradeFlags,
          .run = RunUpgrade};
}

Command StoreCommand() {
  return {.name = "store",
          .usage = "<command>",
          .summary = "Move the backups to another store",
          .commands = {{.name = "move",
                        .usage = "[cluster] <new store> --kit FILE",
                        .summary = "Copy all backups to another store, and let every keeper use it",
                        .flags = kMoveFlags,
                        .run = RunMove}},
          .run = RunGroup};
}

}  // namespace keeper
