#include "agent/member_disk.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <string>

#include "agent/disks.h"
#include "agent/local_member.h"
#include "repository/store_setup.h"

namespace agent {
namespace {

// Empty unless `data_dir` holds a member's data, or only its owner may look inside.
std::set<std::string> DisksOfMember(base::Files& files, const std::string& data_dir) {
  const std::string member = base::JoinPath(data_dir, "member");
  return DisksOf(files, absl::IsPermissionDenied(files.Stat(member).status()) ? data_dir : member);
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

    const std::set<std::string> of_member = DisksOfMember(env.files, data_dir);
    if (!of_member.empty() && !IsLeftOver(env.files, cluster, data_dir)) {
      const auto is_apart = [&](const std::string& folder) {
        return std::ranges::none_of(DisksOf(env.files, folder),
                                    [&](const auto& disk) { return of_member.contains(disk); });
      };
      if (std::ranges::any_of(folders, is_apart)) return std::nullopt;
      return catalog::Risk{catalog::RiskKind::kStoresOnMemberDisk,
                           "every store is on the member's disk, and would be lost with it",
                           "add a store on another disk or in a bucket, and run",
                           {catalog::Remedy::kCopy}};
    }
  }
  if (cluster.endpoints.empty()) return std::nullopt;  // that is a risk of its own
  return catalog::Risk{
      catalog::RiskKind::kMemberDiskUnknown,
      fmt::format("every store may be on the member's disk, since the keeper {}",
                  data_dir.empty() ? "does not know its data directory"
                                   : "does not see that the member uses " + data_dir),
      "set `member_data_dir` to the data directory (`none` if the stores are on no member's "
      "machine), mount that in the keeper's pod if it has one, restart the daemon, and run",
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

}  // namespace agent
