#include "agent/member_disk.h"

#include <fmt/format.h>
#include <netdb.h>
#include <sys/socket.h>
#include <sys/sysmacros.h>

#include <algorithm>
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
#include "net/sockets.h"
#include "repository/repository.h"
#include "repository/store_setup.h"

namespace agent {
namespace {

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
bool IsDefaultEndpointOfThisHost(const std::string& endpoint) {
  const absl::StatusOr<base::Url> url = base::ParseUrl(endpoint);
  if (!url.ok() || url->port != "2379") return false;
  if (url->host == "localhost" || url->host == repository::HostName()) return true;
  const addrinfo hints{.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_DGRAM};
  addrinfo* address = nullptr;
  if (::getaddrinfo(url->host.c_str(), nullptr, &hints, &address) != 0) return false;
  const net::Fd socket(::socket(address->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  const bool own = ::bind(socket.get(), address->ai_addr, address->ai_addrlen) == 0;
  ::freeaddrinfo(address);
  return own;
}

// Empty if it is not known.
std::string DataDirOfMember(const config::Cluster& cluster) {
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
  if (std::ranges::none_of(cluster.endpoints, IsDefaultEndpointOfThisHost)) return "";
  // As the packages of Engram and of etcd have it.
  for (const char* usual : {"/var/lib/engram", "/var/lib/etcd"}) {
    std::error_code error;  // only its owner may look inside
    if (std::filesystem::exists(usual, error) && !std::filesystem::is_empty(usual, error))
      return usual;
  }
  return "";
}

}  // namespace

bool StoresAreOnMemberDisk(repository::Environment env, const config::Config& config,
                           const config::Cluster& cluster) {
  std::set<std::string> folders;
  for (const std::string& name : cluster.stores) {
    const config::Store& store = *config.FindStore(name);
    if (store.type != config::Store::Type::kFile) return false;
    folders.insert(store.path);
  }
  const std::string data_dir = DataDirOfMember(cluster);
  const auto hangs = [&](const std::string& name) {
    return absl::IsDeadlineExceeded(
        repository::OpenStore(env, *config.FindStore(name), {}).status());
  };
  if (data_dir.empty() || std::ranges::any_of(cluster.stores, hangs)) return false;

  const std::set<std::string> saved = LoadOnMemberDisk(env, config.state_dir, cluster.name);
  const std::set<std::string> of_member = DisksOf(env.files, data_dir);
  if (of_member.empty()) return std::ranges::includes(saved, folders);

  std::set<std::string> found = folders;
  std::erase_if(found, [&](const std::string& folder) {
    return std::ranges::none_of(DisksOf(env.files, folder),
                                [&](const std::string& disk) { return of_member.contains(disk); });
  });
  if (found != saved && repository::MayRecord(env, config)) {
    const absl::Status noted = SaveOnMemberDisk(env, config.state_dir, cluster.name, found);
    if (!noted.ok()) LOG_WARN("cannot note the stores on the member's disk", {"error", noted});
  }
  return found == folders;
}

}  // namespace agent
