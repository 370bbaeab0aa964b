#include "agent/member_disk.h"

#include <fmt/format.h>
#include <netdb.h>
#include <sys/socket.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <optional>
#include <set>
#include <string>
#include <system_error>
#include <vector>

#include "agent/daemon_files.h"
#include "agent/mounts.h"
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

// Through partitions, and through the devices that LVM, RAID and dm-crypt are made of.
void AddDisksBelow(const std::filesystem::path& device, std::set<std::string>* disks) {
  std::error_code error;
  const std::filesystem::path real = std::filesystem::canonical(device, error);
  if (error) return;
  if (std::filesystem::exists(real / "partition", error))
    return AddDisksBelow(real.parent_path(), disks);
  disks->insert(real.filename());
  for (std::filesystem::directory_iterator part(real / "slaves", error), end; part != end;
       part.increment(error)) {
    AddDisksBelow(part->path(), disks);
  }
}

// A btrfs subvolume and a ZFS dataset each have a device number of their own, and no block device.
void AddDisksOfPool(const std::string& path, std::set<std::string>* disks) {
  std::error_code error;
  const auto mount = MountHolding(MountTable(), std::filesystem::canonical(path, error));
  if (error || !mount.has_value()) return;
  if (mount->type == "zfs")
    disks->insert("ZFS pool " + mount->source.substr(0, mount->source.find('/')));
  if (mount->type != "btrfs") return;
  disks->insert("btrfs " + mount->device);
  const std::filesystem::path device = std::filesystem::weakly_canonical(mount->source, error);
  if (!error) AddDisksBelow("/sys/class/block" / device.filename(), disks);
}

// The file system of `path`, and the block devices below it. Empty if it cannot be seen.
std::set<std::string> DisksOf(base::Files& files, const std::string& path) {
  const auto info = files.Stat(path);
  if (!info.ok()) return {};
  const std::string number = fmt::format("{}:{}", major(info->device), minor(info->device));
  std::set<std::string> disks = {number};
  AddDisksBelow("/sys/dev/block/" + number, &disks);
  if (major(info->device) == 0) AddDisksOfPool(path, &disks);
  return disks;
}

// Only an address of this host can be bound.
bool IsOwnAddress(const std::string& ip) {
  const addrinfo hints{.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_DGRAM};
  addrinfo* address = nullptr;
  if (::getaddrinfo(ip.c_str(), nullptr, &hints, &address) != 0) return false;
  const net::Fd socket(::socket(address->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  const bool own = ::bind(socket.get(), address->ai_addr, address->ai_addrlen) == 0;
  ::freeaddrinfo(address);
  return own;
}

// The ports of the endpoints that are at this host. A name that does not resolve has none, and is
// a risk of its own if the keeper needs it.
std::set<std::string> PortsAtThisHost(const config::Cluster& cluster) {
  std::vector<base::Url> urls;
  for (const std::string& endpoint : cluster.endpoints) {
    if (const auto url = base::ParseUrl(endpoint); url.ok()) urls.push_back(*url);
  }
  for (const base::Url& url : urls) net::LookUp(url.host);  // all at once
  std::set<std::string> ports;
  for (const base::Url& url : urls) {
    const auto ips = net::AwaitAddresses(url.host, kLookupPatience, [] { return false; });
    if (url.host == repository::HostName() || (ips.ok() && std::ranges::any_of(*ips, IsOwnAddress)))
      ports.insert(url.port);
  }
  return ports;
}

// Empty if it is not known.
std::string DataDirOfMember(const config::Cluster& cluster, const std::set<std::string>& ports) {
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
  if (!ports.contains("2379")) return "";
  // As the packages of Engram and of etcd have it.
  for (const char* usual : {"/var/lib/engram", "/var/lib/etcd"}) {
    std::error_code error;  // only its owner may look inside
    if (std::filesystem::exists(usual, error) && !std::filesystem::is_empty(usual, error))
      return usual;
  }
  return "";
}

// As seen now, or else by the last command that could see `data_dir`.
StorePlaces FindPlaces(repository::Environment env, const config::Config& config,
                       const config::Cluster& cluster, const std::set<std::string>& folders,
                       const std::string& data_dir) {
  StorePlaces saved = LoadStorePlaces(env, config.state_dir, cluster.name);
  if (data_dir.empty()) return saved;
  const std::set<std::string> of_member = DisksOf(env.files, data_dir);
  if (of_member.empty()) return saved;

  StorePlaces found;
  for (const std::string& folder : folders) {
    const std::set<std::string> disks = DisksOf(env.files, folder);
    const auto is_shared = [&](const std::string& disk) { return of_member.contains(disk); };
    if (disks.empty()) continue;
    (std::ranges::any_of(disks, is_shared) ? found.on_member_disk : found.apart).insert(folder);
  }
  if (found != saved && repository::MayRecord(env, config)) {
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
  const std::set<std::string> ports = PortsAtThisHost(cluster);
  const std::string data_dir = DataDirOfMember(cluster, ports);
  // A store that is down is a risk of its own, and a look at its disk may hang.
  const auto is_down = [&](const std::string& name) {
    return !repository::OpenStore(env, *config.FindStore(name), {}).ok();
  };
  if (!data_dir.empty() && std::ranges::any_of(cluster.stores, is_down)) return std::nullopt;

  const StorePlaces places = FindPlaces(env, config, cluster, folders, data_dir);
  if (std::ranges::includes(places.on_member_disk, folders)) {
    return catalog::Risk{catalog::RiskKind::kStoresOnMemberDisk,
                         "every store is on the member's disk, and would be lost with it",
                         "add a store on another disk or in a bucket, and run",
                         {catalog::Remedy::kCopy}};
  }
  const auto is_apart = [&](const std::string& folder) { return places.apart.contains(folder); };
  if (std::ranges::any_of(folders, is_apart) || (ports.empty() && cluster.member_data_dir.empty()))
    return std::nullopt;
  return catalog::Risk{
      catalog::RiskKind::kMemberDiskUnknown,
      "every store may be on the member's disk, since the keeper cannot see its data directory",
      "set `member_data_dir` to that directory (`none` if this host has no member), restart the "
      "keeper, and on the host run",
      {catalog::Remedy::kCheck}};
}

}  // namespace agent
