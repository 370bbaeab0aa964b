#include "agent/local_member.h"

#include <fcntl.h>
#include <netdb.h>
#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <optional>

#include "absl/strings/str_replace.h"
#include "base/urls.h"
#include "bundle/needs.h"
#include "net/lookup.h"
#include "net/sockets.h"

namespace agent {
namespace {

constexpr base::Duration kLookupPatience = std::chrono::seconds(3);
constexpr timeval kConnectPatience = {.tv_sec = 1};

// From `ip` to itself. That needs an address of this host, also with IPv4's `ip_nonlocal_bind`.
bool ConnectsToItself(const std::string& ip, int type, const std::string& port) {
  const addrinfo hints{.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = type};
  net::Fd socket;
  const auto call = [&](auto step, const char* at_port) {
    addrinfo* address = nullptr;
    if (::getaddrinfo(ip.c_str(), at_port, &hints, &address) != 0) return false;
    if (socket.get() < 0) socket = net::Fd(::socket(address->ai_family, type | SOCK_CLOEXEC, 0));
    const bool done = ::setsockopt(socket.get(), SOL_SOCKET, SO_SNDTIMEO, &kConnectPatience,
                                   sizeof kConnectPatience) == 0 &&
                      step(socket.get(), address->ai_addr, address->ai_addrlen) == 0;
    ::freeaddrinfo(address);
    return done;
  };
  return call(::bind, "0") && call(::connect, port.c_str());
}

bool IsOwnAddress(const std::string& ip) { return ConnectsToItself(ip, SOCK_DGRAM, "0"); }

std::string HostOf(const std::string& url) {
  return absl::StrReplaceAll(base::ParseUrl(url).value_or(base::Url()).host, {{"%25", "%"}});
}

net::Addresses AddressesOf(const std::string& host) {
  return net::AwaitAddresses(host, kLookupPatience, [] { return false; });
}

bool IsServedHere(const std::string& endpoint) {
  const std::string port = base::ParseUrl(endpoint).value_or(base::Url()).port;
  return std::ranges::any_of(AddressesOf(HostOf(endpoint)).value_or(std::vector<std::string>()),
                             [&](const std::string& ip) {
                               return IsOwnAddress(ip) && ConnectsToItself(ip, SOCK_STREAM, port);
                             });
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

bool IsLeftOver(base::Files& files, const config::Cluster& cluster, const std::string& data_dir) {
  // Twice, since the member may start or stop meanwhile.
  return HasUnusedWal(files, data_dir) && std::ranges::any_of(cluster.endpoints, IsServedHere) &&
         HasUnusedWal(files, data_dir);
}

}  // namespace agent
