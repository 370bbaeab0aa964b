#include "agent/member_disk.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <string>

#include "agent/disks.h"
#include "agent/local_member.h"
#include "repository/store_setup.h"
#include "stores/mount_point.h"

namespace agent {
namespace {

// No names unless `data_dir` holds a member's data, or only its owner may look inside.
Disks DisksOfMember(base::Files& files, const std::string& data_dir) {
  const std::string member = base::JoinPath(data_dir, "member");
  if (absl::IsPermissionDenied(files.Stat(member).status())) return DisksOf(files, data_dir);
  Disks disks = DisksOf(files, member);
  if (disks.names.empty()) return disks;
  // Each may be a link or a mount, and `--wal-dir` leaves no trace here.
  for (const char* part : {"snap/db", "wal"}) {
    Disks of_part = DisksOf(files, base::JoinPath(member, part));
    disks.names.merge(of_part.names);
    disks.complete = disks.complete && of_part.complete;
  }
  return disks;
}

enum class Overlap { kNone, kUnknown, kShared };

Overlap OverlapOf(base::Files& files, const std::string& store, const Disks& of_member) {
  const Disks disks = DisksOf(files, store);
  const auto is_members = [&](const std::string& disk) { return of_member.names.contains(disk); };
  if (std::ranges::any_of(disks.names, is_members)) return Overlap::kShared;
  return disks.complete && (of_member.complete || stores::IsOnShare(store)) ? Overlap::kNone
                                                                            : Overlap::kUnknown;
}

}  // namespace

std::optional<catalog::Risk> MemberDiskRisk(repository::Environment env,
                                            const config::Config& config,
                                            const config::Cluster& cluster) {
  if (cluster.member_data_dir == config::kNoMember) return std::nullopt;
  std::set<std::string> folders;
  for (const std::string& name : cluster.stores) {
    const config::Store& store = *config.FindStore(name);
    if (store.type != config::Store::Type::kFile) return std::nullopt;
    folders.insert(store.path);
  }

  const std::string data_dir = DataDirOfMember(cluster);
  if (!data_dir.empty()) {
    // A store that is down is a risk of its own, and a look at its disk may hang.
    const auto is_down = [&](const std::string& name) {
      return !repository::OpenStore(env, *config.FindStore(name), {}).ok();
    };
    if (std::ranges::any_of(cluster.stores, is_down)) return std::nullopt;

    const Disks of_member = DisksOfMember(env.files, data_dir);
    if (!of_member.names.empty() && !IsLeftOver(env.files, cluster, data_dir)) {
      Overlap least = Overlap::kShared;
      for (const std::string& folder : folders)
        least = std::min(least, OverlapOf(env.files, folder, of_member));
      if (least == Overlap::kNone) return std::nullopt;
      if (least == Overlap::kShared) {
        return catalog::Risk{catalog::RiskKind::kStoresOnMemberDisk,
                             "every store is on the member's disk, and would be lost with it",
                             "add a store on another disk or in a bucket, and run",
                             {catalog::Remedy::kCopy}};
      }
      return catalog::Risk{
          catalog::RiskKind::kMemberDiskUnknown,
          "every store may be on the member's disk, since the keeper does not see which disk holds "
          "the member's WAL, or a link, loop device, overlay or FUSE mount",
          "set `member_data_dir: none` if you know that one is apart; or add a store on NFS or in "
          "a bucket, and run",
          {catalog::Remedy::kCopy}};
    }
  }
  if (cluster.endpoints.empty()) return std::nullopt;  // that is a risk of its own
  return catalog::Risk{
      catalog::RiskKind::kMemberDiskUnknown,
      fmt::format("every store may be on the member's disk, since the keeper {}",
                  data_dir.empty() ? "does not know its data directory"
                                   : "does not see that the member uses " + data_dir),
      "set `member_data_dir` to the data directory (`none` if you know that a store is apart), "
      "mount that in the keeper's pod if it has one, restart the daemon, and run",
      {catalog::Remedy::kCheck}};
}

std::optional<catalog::Risk> MemberDiskRiskOf(const std::vector<KeeperState>& keepers) {
  for (const KeeperState& keeper : keepers) {
    for (const repository::Cause& cause : keeper.causes) {
      if (cause.kind == catalog::RiskKind::kStoresOnMemberDisk ||
          cause.kind == catalog::RiskKind::kMemberDiskUnknown)
        return RiskOn({keeper.Name()}, cause);
    }
  }
  return std::nullopt;
}

std::optional<catalog::Risk> MemberDiskDoubtOf(const std::vector<KeeperState>& keepers,
                                               const std::string& writer) {
  const auto own = std::ranges::find(keepers, writer, &KeeperState::writer);
  if (own == keepers.end() || !own->Runs() || !MemberDiskRiskOf({*own})) return std::nullopt;
  return catalog::Risk{
      catalog::RiskKind::kMemberDiskUnknown,
      "this host's daemon does not see that a store is apart from the member's disk",
      "mount the member's data directory in the keeper's pod if it has one, restart the daemon, "
      "and run",
      {catalog::Remedy::kStatus}};
}

}  // namespace agent
