#include "drill/owner_port.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <chrono>
#include <optional>
#include <utility>

#include "base/log.h"
#include "base/status.h"

namespace drill {
namespace {

constexpr size_t kPortLinksMax = 500;
constexpr auto kPauseAfterFailedAccept = std::chrono::milliseconds(50);

// The user whose socket is the other end of a connection on loopback; see sock_diag(7).
std::optional<uid_t> UserOfPeer(int connection) {
  sockaddr_in own{}, peer{};
  socklen_t length = sizeof own;
  if (::getsockname(connection, reinterpret_cast<sockaddr*>(&own), &length) != 0 ||
      ::getpeername(connection, reinterpret_cast<sockaddr*>(&peer), &length) != 0) {
    return std::nullopt;
  }
  struct {
    nlmsghdr head;
    inet_diag_req_v2 body;
  } request{};
  request.head.nlmsg_len = sizeof request;
  request.head.nlmsg_type = SOCK_DIAG_BY_FAMILY;
  request.head.nlmsg_flags = NLM_F_REQUEST;
  request.body.sdiag_family = AF_INET;
  request.body.sdiag_protocol = IPPROTO_TCP;
  request.body.id = {.idiag_sport = peer.sin_port,
                     .idiag_dport = own.sin_port,
                     .idiag_src = {peer.sin_addr.s_addr},
                     .idiag_dst = {own.sin_addr.s_addr},
                     .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}};
  struct {
    nlmsghdr head;
    inet_diag_msg body;
  } response{};
  const net::Fd kernel(::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
  if (::send(kernel.get(), &request, sizeof request, 0) < 0 ||
      std::cmp_less(::recv(kernel.get(), &response, sizeof response, 0), sizeof response) ||
      response.head.nlmsg_type != SOCK_DIAG_BY_FAMILY) {
    return std::nullopt;
  }
  // A socket that was closed meanwhile has no inode and is reported as root's. If it is gone, the
  // kernel may report a listener on its port.
  if (response.body.idiag_inode == 0 || response.body.id.idiag_dport != own.sin_port) {
    return std::nullopt;
  }
  return response.body.idiag_uid;
}

net::Fd ConnectToSocket(const std::string& path) {
  sockaddr_un address{.sun_family = AF_UNIX};
  path.copy(address.sun_path, sizeof address.sun_path - 1);
  net::Fd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (::connect(fd.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) != 0) fd.Reset();
  return fd;
}

// Until `from` has ended, or `to` takes no more.
void PassBytes(int from, int to) {
  std::array<char, 64 << 10> buffer{};
  while (true) {
    const ssize_t read = ::recv(from, buffer.data(), buffer.size(), 0);
    if (read < 0 && errno == EINTR) continue;
    if (read <= 0) return;
    for (ssize_t done = 0; done < read;) {
      const ssize_t sent =
          ::send(to, buffer.data() + done, static_cast<size_t>(read - done), MSG_NOSIGNAL);
      if (sent < 0 && errno != EINTR) return;
      if (sent > 0) done += sent;
    }
  }
}

void RelayBothWays(int client, int server) {
  const std::jthread requests([=] {
    PassBytes(client, server);
    ::shutdown(server, SHUT_WR);
  });
  PassBytes(server, client);
  ::shutdown(client, SHUT_RDWR);
  ::shutdown(server, SHUT_RDWR);
}

}  // namespace

absl::StatusOr<std::unique_ptr<OwnerPort>> OwnerPort::Open(uint16_t port) {
  ASSIGN_OR_RETURN(auto sockets, net::ListenOn(net::ListenAddress::Tcp("127.0.0.1", port),
                                               /*reuse_port=*/false));
  return std::unique_ptr<OwnerPort>(new OwnerPort(std::move(sockets.front())));
}

OwnerPort::~OwnerPort() {
  ::shutdown(listener_.fd.get(), SHUT_RDWR);
  if (acceptor_.joinable()) acceptor_.join();
  for (const Link& link : links_) {
    ::shutdown(link.client.get(), SHUT_RDWR);
    ::shutdown(link.server.get(), SHUT_RDWR);
  }
}

void OwnerPort::Serve(std::string socket_path) {
  acceptor_ = std::thread([this, path = std::move(socket_path)] { AcceptAll(path); });
}

void OwnerPort::AcceptAll(const std::string& socket_path) {
  bool warned = false;
  while (true) {
    pollfd waiting{.fd = listener_.fd.get(), .events = POLLIN};
    ::poll(&waiting, 1, -1);
    if ((waiting.revents & POLLHUP) != 0) return;  // the destructor has shut it down
    links_.remove_if([](const Link& link) {
      return link.relayed.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
    });
    net::Fd client(::accept4(listener_.fd.get(), nullptr, nullptr, SOCK_CLOEXEC));
    if (client.get() < 0) {
      std::this_thread::sleep_for(kPauseAfterFailedAccept);
      continue;
    }
    if (const std::optional<uid_t> user = UserOfPeer(client.get());
        user != ::geteuid() && user != 0U) {
      if (!std::exchange(warned, true)) {
        LOG_WARN("refused a connection that is not known to be this user's or root's");
      }
      continue;
    }
    if (links_.size() >= kPortLinksMax) continue;
    net::Fd server = ConnectToSocket(socket_path);
    if (server.get() < 0) continue;
    const int on = 1;
    ::setsockopt(client.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    auto relayed = std::async(std::launch::async, RelayBothWays, client.get(), server.get());
    links_.push_back({std::move(client), std::move(server), std::move(relayed)});
  }
}

}  // namespace drill
