#include "local_keepers.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>

#include "base/status.h"
#include "ops/keeper_files.h"
#include "ops/keeper_job.h"
#include "ops/store_move.h"
#include "source.h"

namespace keeper {
namespace {

struct LocalKeepers {
  std::vector<std::string> paths;
  std::vector<ops::ClusterKeepers> clusters;  // that they back up; only the named one, if any is
};

absl::StatusOr<LocalKeepers> ReadLocalKeepers(const Session& session, const std::string& named) {
  if (KitPath(*session.invocation).empty())
    return ops::Failure(kUsage, "give the recovery kit with --kit");
  LocalKeepers local{.paths = AllValues(*session.invocation, kKeeperFlag.name)};
  if (local.paths.empty()) return ops::Failure(kUsage, "give --keeper for each keeper.yaml");
  for (const std::string& path : local.paths) {
    ASSIGN_OR_RETURN(const ops::FoundKeeper found, ops::ReadKeeperFiles(session.env, path));
    ASSIGN_OR_RETURN(const ops::ParsedKeeper parsed, ops::ParseKeeper(found));
    RETURN_IF_ERROR(ops::CheckKeeperIsStopped(session.env, parsed.config));
    if (!named.empty() && parsed.config.FindCluster(named) == nullptr)
      return ops::Failure(kUsage, fmt::format("{} does not back up `{}`", path, named));
    for (const config::Cluster& cluster : parsed.config.clusters) {
      if (!named.empty() && cluster.name != named) continue;
      auto known = std::ranges::find(local.clusters, cluster.name, &ops::ClusterKeepers::cluster);
      (known != local.clusters.end()
           ? *known
           : local.clusters.emplace_back(ops::ClusterKeepers{cluster.name, {}}))
          .keepers.push_back(found);
    }
  }
  return local;
}

std::string ClusterNamesOf(const LocalKeepers& local) {
  std::string names;
  for (const ops::ClusterKeepers& one : local.clusters)
    names += (names.empty() ? "" : ", ") + one.cluster;
  return names;
}

int PrintLocalPlan(const Session& session, const LocalKeepers& local, const std::string& what) {
  return Print(session, {{"plan", what}, {"keepers", local.paths}}, [&] {
    return fmt::format(
        "{}, and change {}.\nA keeper that is not named here is left behind. Add "
        "--yes to do it.\n",
        what, fmt::join(local.paths, ", "));
  });
}

int PrintLocalEnd(const Session& session, const ops::OpenedKit& kit,
                  const std::vector<std::string>& changed, const std::string& advice) {
  return Print(session,
               {{"recovery_kit", kit.path}, {"new_kit", kit.must_be_saved}, {"changed", changed}},
               [&] {
                 std::string out;
                 for (const std::string& path : changed) out += fmt::format("changed  {}\n", path);
                 return out + ops::SaveKitText(kit) + advice +
                        "Start the keepers. Then run `engram-keeper backup` for one, and "
                        "`engram-keeper drill run` with the kit.\n";
               });
}

// Reads it again, since it may serve several clusters.
template <typename Change>
absl::Status ChangeLocalKeeper(const Session& session, const std::string& path, Change change_of,
                               std::vector<std::string>* changed) {
  ASSIGN_OR_RETURN(const ops::FoundKeeper found, ops::ReadKeeperFiles(session.env, path));
  ASSIGN_OR_RETURN(const ops::KeeperChange change, change_of(found));
  if (change.empty()) return absl::OkStatus();
  if (std::ranges::count(*changed, path) == 0) changed->push_back(path);
  return ops::ApplyKeeperChange(session.env, found, change);
}

bool IsLeftOut(const config::Cluster& cluster, ops::Renewal why) {
  return why == ops::Renewal::kStolen && !cluster.unusable.empty();
}

absl::Status RenewAll(const Session& session, const LocalKeepers& local, const ops::OpenedKit& kit,
                      ops::Renewal why, std::vector<std::string>* changed) {
  std::set<std::string> covered;
  for (const ops::ClusterKeepers& cluster : local.clusters) {
    const ops::Context context = kit.ContextOf(session.env, cluster.cluster, session.messages);
    if (IsLeftOut(context.cluster, why)) continue;
    for (const ops::FoundKeeper& keeper : cluster.keepers) {
      RETURN_IF_ERROR(ChangeLocalKeeper(
          session, keeper.config_path,
          [&](const ops::FoundKeeper& found) { return ops::RenewKeeper(context, found); },
          changed));
      ASSIGN_OR_RETURN(const ops::ParsedKeeper parsed, ops::ParseKeeper(keeper));
      for (const config::Cluster& one : parsed.config.clusters) covered.insert(one.name);
    }
  }
  for (const config::Cluster& cluster : kit.config.clusters) {
    if (why == ops::Renewal::kUpgrade) break;
    if (IsLeftOut(cluster, why)) continue;
    if (!covered.contains(cluster.name) && why != ops::Renewal::kStolen) continue;
    RETURN_IF_ERROR(
        ops::FinishRotation(kit.ContextOf(session.env, cluster.name, session.messages)));
    if (covered.contains(cluster.name)) continue;
    Warn(
        fmt::format("no keeper of `{}` got new keys, so its new backups are not trusted: run "
                    "`engram-keeper keys rotate` for it with the new kit",
                    cluster.name));
  }
  return absl::OkStatus();
}

absl::Status CheckLocalMove(const ops::Context& context, const ops::StoreMove& move,
                            const ops::ClusterKeepers& cluster) {
  ASSIGN_OR_RETURN(const ops::MoveStage stage, ops::CheckMove(context, move));
  for (const ops::FoundKeeper& keeper : cluster.keepers)
    RETURN_IF_ERROR(
        ops::MoveKeeper(context, move, keeper, ops::WithAbsoluteFiles(move.to)).status());
  // The files may be copies, whose locks tell nothing.
  return stage == ops::MoveStage::kOver ? absl::OkStatus() : ops::CheckNoKeeperRuns(context);
}

}  // namespace

int RotateLocalKeepers(const Invocation& invocation, ops::Renewal why) {
  Session session;
  std::vector<const config::Cluster*> clusters;
  if (const int opened = OpenForClusters(invocation, &session, &clusters); opened != kOk)
    return opened;
  session.cluster = clusters.front();
  const auto local = ReadLocalKeepers(session, session.words.empty() ? "" : session.words.front());
  if (!local.ok()) return Fail(local.status());
  if (!session.flags().Bool("yes")) {
    const std::string names = ClusterNamesOf(*local);
    return PrintLocalPlan(session, *local,
                          why == ops::Renewal::kUpgrade ? "Let the kit endorse the keys of " + names
                          : why == ops::Renewal::kRoutine
                              ? "Make new keys for " + names
                              : "Replace the kit, revoke the keys of all its clusters");
  }
  const auto kit = ops::BeginRotation(session.context(), why, local->clusters);
  if (!kit.ok()) return Fail(kit.status());
  std::vector<std::string> changed;
  const absl::Status renewed = RenewAll(session, *local, *kit, why, &changed);
  if (!renewed.ok()) {
    if (kit->must_be_saved) Warn(fmt::format("keep {}, and repeat this command", kit->path));
    return Fail(renewed);
  }
  int exit =
      PrintLocalEnd(session, *kit, changed,
                    why == ops::Renewal::kStolen
                        ? "The thief can still read the earlier backups, and delete any: replace "
                          "the credentials of the stores.\n"
                        : "");
  for (const config::Cluster& cluster : kit->config.clusters) {
    if (IsLeftOut(cluster, why))
      exit = Fail(ops::KeepsStolenKeys(cluster.name, ops::Failure(kUnreachable, cluster.unusable)));
  }
  return exit;
}

int MoveLocalKeepers(const Invocation& invocation) {
  Session session;
  if (const int opened = Open(invocation, &session, 2); opened != kOk) return opened;
  if (session.words.empty()) return Fail(kUsage, "store move: give the new store");
  const auto local =
      ReadLocalKeepers(session, session.words.size() > 1 ? session.words.front() : "");
  if (!local.ok()) return Fail(local.status());
  const ops::StoreMove move{.from = session.flags().String(kLeaveFlag.name),
                            .to = {session.words.back(), session.flags().List(kToOptionFlag.name)}};
  ops::OpenedKit kit{.path = KitPath(invocation), .config = session.config};
  for (const ops::ClusterKeepers& cluster : local->clusters) {
    if (kit.config.FindCluster(cluster.cluster) == nullptr)
      return Fail(kKey, fmt::format("the kit has no cluster `{}`", cluster.cluster));
    const absl::Status checked = CheckLocalMove(
        kit.ContextOf(session.env, cluster.cluster, session.messages), move, cluster);
    if (!checked.ok()) return Fail(checked);
  }
  if (!session.flags().Bool("yes")) {
    return PrintLocalPlan(
        session, *local,
        fmt::format("Copy the backups of {} to {}", ClusterNamesOf(*local), move.to.location));
  }

  std::vector<std::string> changed;
  ops::OpenedKit updated = kit;
  const auto move_cluster = [&](const ops::ClusterKeepers& cluster) -> absl::Status {
    const ops::Context context = kit.ContextOf(session.env, cluster.cluster, session.messages);
    Progress progress(session, "copy");
    RETURN_IF_ERROR(ops::MirrorStore(context, move, progress.Callback()).status());
    progress.Clear();
    RETURN_IF_ERROR(ops::BeginMove(context, move));
    for (const ops::FoundKeeper& keeper : cluster.keepers) {
      const auto change_of =
          [&](const ops::FoundKeeper& found) -> absl::StatusOr<ops::KeeperChange> {
        RETURN_IF_ERROR(ops::MirrorForKeeper(context, move, found).status());
        return ops::MoveKeeper(context, move, found, ops::WithAbsoluteFiles(move.to));
      };
      RETURN_IF_ERROR(ChangeLocalKeeper(session, keeper.config_path, change_of, &changed));
    }
    ASSIGN_OR_RETURN(updated, ops::FinishMove(context, move));
    kit.config = updated.config;
    return AuditAlsoIn(move.to);
  };
  for (const ops::ClusterKeepers& cluster : local->clusters) {
    if (const absl::Status moved = move_cluster(cluster); !moved.ok()) return Fail(moved);
  }
  return PrintLocalEnd(session, updated, changed, "Nothing was deleted in the old store.\n");
}

}  // namespace keeper
