#include "agent/member_disk.h"

#include <fmt/format.h>
#include <netdb.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <set>
#include <string>

#include "absl/strings/str_replace.h"
#include "agent/daemon_files.h"
#include "agent/disks.h"
#include "base/log.h"
#include "base/urls.h"
#include "bundle/needs.h"
#include "net/lookup.h"
#include "net/sockets.h"
#include "repository/repository.h"
#include "repository/store_setup.h"

namespace agent {
namespace {

constexpr base::Duration kLookupPatience = std::chrono::seconds(3);

// Only from an address of this host is there a route, also with IPv4's `ip_nonlocal_bind`.
bool IsOwnAddress(const std::string& ip) {
  const addrinfo hints{.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_DGRAM};
  addrinfo* address = nullptr;
  if (::getaddrinfo(ip.c_str(), nullptr, &hints, &address) != 0) return false;
  const net::Fd socket(::socket(address->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  const bool own = ::bind(socket.get(), address->ai_addr, address->ai_addrlen) == 0 &&
                   ::connect(socket.get(), address->ai_addr, address->ai_addrlen) == 0;
  ::freeaddrinfo(address);
  return own;
}

std::string HostOf(const std::string& url) {
  return absl::StrReplaceAll(base::ParseUrl(url).value_or(base::Url()).host, {{"%25", "%"}});
}

bool MayHaveMember(const config::Cluster& cluster, const std::vector<catalog::Member>& members) {
  if (cluster.endpoints.empty()) return false;  // nothing is said of the cluster then
  std::set<std::string> hosts, endpoints;
  for (const std::string& url : cluster.endpoints) endpoints.insert(HostOf(url));
  // A lone member may call itself "localhost" wherever it runs.
  if (members.size() > 1) {
    for (const catalog::Member& member : members)
      for (const std::string& url : member.peer_urls) hosts.insert(HostOf(url));
  }
  hosts.insert(endpoints.begin(), endpoints.end());
  hosts.erase("");
  for (const std::string& host : hosts) net::LookUp(host);  // all at once
  return std::ranges::any_of(hosts, [&](const std::string& host) {
    if (host == repository::HostName()) return true;
    const auto ips = net::AwaitAddresses(host, kLookupPatience, [] { return false; });
    // Only the members need to know each other's names.
    return ips.ok() ? std::ranges::any_of(*ips, IsOwnAddress) : endpoints.contains(host);
  });
}

// Empty if it is not known.
std::string DataDirOfMember(const config::Cluster& cluster) {
  if (!cluster.member_data_dir.empty()) return cluster.member_data_dir;
  if (std::string dir = bundle::MemberDataDir(cluster.bundle.paths); !dir.empty()) return dir;
  const std::string certificates = base::DirName(cluster.tls.ca_file);
  const auto above = [&](std::string_view folder) -> std::optional<std::string> {
    if (!certificates.ends_with(folder)) return std::nullopt;
    return certificates.substr(0, certificates.size() - folder.size());
  };
  if (const auto k3s = above("/server/tls/etcd")) return *k3s + "/server/db/etcd";  // and RKE2
  if (const auto kubespray = above("/etc/ssl/etcd/ssl")) return *kubespray + "/var/lib/etcd";
  if (const auto kubeadm = above("/etc/kubernetes/pki/etcd"))
    return bundle::MemberDataDir({*kubeadm + "/etc/kubernetes"});
  return "";
}

// Empty unless `data_dir` holds a member's data, or only its owner may look inside.
std::set<std::string> DisksOfMember(base::Files& files, const std::string& data_dir) {
  std::string path = base::JoinPath(data_dir, "member");
  while (absl::IsPermissionDenied(files.Stat(path).status()) && path != "/")
    path = base::DirName(path);
  return DisksOf(files, path);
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
                                            const config::Cluster& cluster,
                                            const std::vector<catalog::Member>& members) {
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
  if (cluster.member_data_dir.empty() && !MayHaveMember(cluster, members)) return std::nullopt;
  return catalog::Risk{
      catalog::RiskKind::kMemberDiskUnknown,
      fmt::format("every store may be on the member's disk, since the keeper {}",
                  data_dir.empty() ? "does not know its data directory"
                                   : "sees no `member` folder in " + data_dir),
      "set `member_data_dir` to the data directory (`none` if this host has no member), restart "
      "the keeper, and on the host run",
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
