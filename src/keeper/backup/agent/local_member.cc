#include "agent/local_member.h"

#include <fcntl.h>
#include <poll.h>

#include <algorithm>
#include <chrono>
#include <optional>

#include "absl/strings/str_replace.h"
#include "base/urls.h"
#include "bundle/needs.h"
#include "net/client_socket.h"
#include "net/lookup.h"
#include "net/sockets.h"

namespace agent {
namespace {

constexpr base::Duration kLookupPatience = std::chrono::seconds(3);
constexpr int kConnectPatienceMs = 1000;

// A connection from `ip` to itself needs an address of this host.
bool IsServedAtOwn(const base::Url& url, const std::string& ip) {
  const auto addresses = net::SocketAddresses(url, std::vector{ip});
  if (!addresses.ok()) return false;
  const absl::StatusOr<net::Fd> socket = net::BeginDial(addresses->front(), /*local_ip=*/ip);
  if (!socket.ok()) return false;
  pollfd writable = {.fd = socket->get(), .events = POLLOUT};
  return ::poll(&writable, 1, kConnectPatienceMs) == 1 &&
         net::FinishDial(socket->get(), addresses->front()).ok();
}

bool IsServedHere(const std::string& endpoint) {
  const base::Url url = base::ParseUrl(endpoint).value_or(base::Url());
  const net::Addresses ips = net::AwaitAddresses(absl::StrReplaceAll(url.host, {{"%25", "%"}}),
                                                 kLookupPatience, [] { return false; });
  return ips.ok() &&
         std::ranges::any_of(*ips, [&](const std::string& ip) { return IsServedAtOwn(url, ip); });
}

// etcd and Engram lock their newest WAL segment. This takes no lock, so it cannot keep a member
// from starting. False if the WAL lies elsewhere, or cannot be read.
bool HasUnusedWal(base::Files& files, const std::string& data_dir) {
  const std::string folder = base::JoinPath(data_dir, "member/wal");
  std::vector<std::string> names = files.List(folder).value_or(std::vector<std::string>());
  std::erase_if(names, [](const std::string& name) { return !name.ends_with(".wal"); });
  return !names.empty() && std::ranges::all_of(names, [&](const std::string& name) {
    const net::Fd segment(::open(base::JoinPath(folder, name).c_str(), O_RDONLY | O_CLOEXEC));
    struct flock lock = {.l_type = F_RDLCK, .l_whence = SEEK_SET};
    return ::fcntl(segment.get(), F_OFD_GETLK, &lock) == 0 && lock.l_type == F_UNLCK;
  });
}

}  // namespace

std::string DataDirOfMember(const config::Cluster& cluster) {
  if (!cluster.member_data_dir.empty()) return cluster.member_data_dir;
  if (std::string dir = bundle::MemberDataDir(cluster.bundle.paths, cluster.endpoints);
      !dir.empty())
    return dir;
  const std::string certificates = base::DirName(cluster.tls.ca_file);
  const auto above = [&](std::string_view folder) -> std::optional<std::string> {
    if (!certificates.ends_with(folder)) return std::nullopt;
    return certificates.substr(0, certificates.size() - folder.size());
  };
  if (const auto k3s = above("/server/tls/etcd")) return *k3s + "/server/db/etcd";  // and RKE2
  if (const auto kubespray = above("/etc/ssl/etcd/ssl")) return *kubespray + "/var/lib/etcd";
  if (const auto kubeadm = above("/etc/kubernetes/pki/etcd"))
    return bundle::MemberDataDir({*kubeadm + "/etc/kubernetes"}, cluster.endpoints);
  return "";
}

bool IsLeftOver(base::Files& files, const config::Cluster& cluster, const std::string& data_dir) {
  // Twice, since the member may start or stop meanwhile.
  return HasUnusedWal(files, data_dir) && std::ranges::any_of(cluster.endpoints, IsServedHere) &&
         HasUnusedWal(files, data_dir);
}

}  // namespace agent
