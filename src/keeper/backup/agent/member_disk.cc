#include "agent/member_disk.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <string>

#include "agent/daemon_files.h"
#include "agent/disks.h"
#include "agent/local_member.h"
#include "base/log.h"
#include "repository/repository.h"
#include "repository/store_setup.h"

namespace agent {
namespace {

// Empty unless `data_dir` holds a member's data, or only its owner may look inside.
std::set<std::string> DisksOfMember(base::Files& files, const std::string& data_dir) {
  const std::string member = base::JoinPath(data_dir, "member");
  return DisksOf(files, absl::IsPermissionDenied(files.Stat(member).status()) ? data_dir : member);
}

// As seen now, or else as a command on the host last saw them.
StorePlaces FindPlaces(repository::Environment env, const config::Config& config,
                       const config::Cluster& cluster, const std::set<std::string>& folders,
                       const std::string& data_dir) {
  StorePlaces saved = LoadStorePlaces(env, config.state_dir, cluster.name);
  StorePlaces found{.data_dir = data_dir,
                    .seen_from = DisksOf(env.files, "/"),
                    .of_member = DisksOfMember(env.files, data_dir)};
  const auto is_shared = [&](const std::string& folder, const StorePlaces& places) {
    return std::ranges::any_of(DisksOf(env.files, folder), [&](const std::string& disk) {
      return places.of_member.contains(disk);
    });
  };
  // Another root file system is a pod's. From the same one, the data would be seen if it were
  // there.
  if (found.of_member.empty() && saved.data_dir == data_dir && saved.seen_from != found.seen_from) {
    std::erase_if(saved.apart, [&](const std::string& folder) { return is_shared(folder, saved); });
    return saved;
  }
  if (IsLeftOver(env.files, cluster, data_dir)) found.of_member.clear();
  if (!found.of_member.empty()) {
    for (const std::string& folder : folders)
      (is_shared(folder, found) ? found.on_member_disk : found.apart).insert(folder);
  }
  const bool is_news = found != saved && !(found.of_member.empty() && saved.of_member.empty());
  if (is_news && repository::MayRecord(env, config)) {
    const absl::Status noted = SaveStorePlaces(env, config.state_dir, cluster.name, found);
    if (!noted.ok()) LOG_WARN("cannot note the stores on the member's disk", {"error", noted});
  }
  return found;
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

    const StorePlaces places = FindPlaces(env, config, cluster, folders, data_dir);
    const auto is_apart = [&](const std::string& folder) { return places.apart.contains(folder); };
    if (std::ranges::any_of(folders, is_apart)) return std::nullopt;
    if (std::ranges::includes(places.on_member_disk, folders)) {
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
      "machine), start or "
      "restart the daemon, and on the host run",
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
