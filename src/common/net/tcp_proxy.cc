#include "net/tcp_proxy.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <numeric>
#include <system_error>
#include <thread>
#include <utility>

#include "base/log.h"
#include "net/http_client.h"

namespace net {
namespace {

constexpr rlim_t kProxyConnectionsMax = 10000;
constexpr rlim_t kProxySpareFiles = 32;
constexpr base::Duration kProxyDialTimeout = std::chrono::seconds(2);
constexpr base::Duration kProxyOverloadPause = std::chrono::milliseconds(100);

bool WouldBlock() { return errno == EAGAIN || errno == EINTR; }

// One direction of a connection. It reads again only when all that it read has been written.
class ProxyPipe {
 public:
  ProxyPipe(int from, int to) : from_(from), to_(to) {}

  bool ended() const { return ended_; }
  // What the next Step waits for; nothing once the pipe has ended.
  pollfd Awaited() const {
    if (ended_) return {.fd = -1, .events = 0, .revents = 0};
    if (unsent_.empty()) return {.fd = from_, .events = POLLIN, .revents = 0};
    return {.fd = to_, .events = POLLOUT, .revents = 0};
  }

  // False when the connection is broken.
  bool Step() {
    if (unsent_.empty()) {
      const ssize_t received = ::recv(from_, buffer_.data(), buffer_.size(), 0);
      if (received < 0) return WouldBlock();
      ended_ = received == 0;
      if (ended_) return ::shutdown(to_, SHUT_WR) == 0;
      unsent_ = {buffer_.data(), static_cast<size_t>(received)};
    }
    const ssize_t sent = ::send(to_, unsent_.data(), unsent_.size(), MSG_NOSIGNAL);
    if (sent < 0) return WouldBlock();
    unsent_.remove_prefix(static_cast<size_t>(sent));
    return true;
  }

 private:
  const int from_;
  const int to_;
  std::array<char, 32 << 10> buffer_;
  std::string_view unsent_;  // in buffer_
  bool ended_ = false;
};

// Until the endpoint has sent its last byte, or either side breaks.
void RelayBytes(int client, int server) {
  ProxyPipe requests(client, server);
  ProxyPipe responses(server, client);
  while (!responses.ended()) {
    std::array<pollfd, 2> awaited = {requests.Awaited(), responses.Awaited()};
    if (::poll(awaited.data(), awaited.size(), -1) < 0 && errno != EINTR) return;
    if (awaited[1].revents != 0 && !responses.Step()) return;
    if (awaited[0].revents != 0 && !requests.Step()) return;
  }
}

void ServeProxyClient(const Fd& client, EndpointBalancer& balancer, const Interrupt& never) {
  const base::Clock& clock = base::SystemClock();
  for (const size_t index : balancer.NextOrder(clock.Monotonic())) {
    const SrvRecord& endpoint = balancer.endpoint(index);
    const base::Url url{.scheme = "http",
                        .host_port = HostPortOf(endpoint),
                        .host = endpoint.target,
                        .port = std::to_string(endpoint.port)};
    const absl::StatusOr<Fd> server = DialUrl(url, {.connect_timeout = kProxyDialTimeout}, never);
    balancer.OnConnect(index, server.ok(), clock.Monotonic());
    if (server.ok()) return RelayBytes(client.get(), server->get());
    LOG_WARN("deactivated endpoint", {"address", url.host_port}, {"error", server.status()});
  }
}

rlim_t ProxyConnectionLimit() {
  rlimit files{};
  if (::getrlimit(RLIMIT_NOFILE, &files) != 0) return kProxyConnectionsMax;
  const rlimit raised{.rlim_cur = files.rlim_max, .rlim_max = files.rlim_max};
  if (::setrlimit(RLIMIT_NOFILE, &raised) == 0) files = raised;
  const rlim_t usable = files.rlim_cur - std::min(files.rlim_cur, kProxySpareFiles);
  return std::clamp<rlim_t>(usable / 2, 1, kProxyConnectionsMax);
}

}  // namespace

std::string HostPortOf(const SrvRecord& endpoint) {
  if (endpoint.target.find(':') == std::string::npos)
    return fmt::format("{}:{}", endpoint.target, endpoint.port);
  return fmt::format("[{}]:{}", endpoint.target, endpoint.port);
}

EndpointBalancer::EndpointBalancer(std::vector<SrvRecord> endpoints, base::Duration retry_delay)
    : endpoints_(std::move(endpoints)), retry_delay_(retry_delay), states_(endpoints_.size()) {}

std::vector<size_t> EndpointBalancer::NextOrder(base::Duration now) {
  const std::lock_guard lock(mutex_);
  const auto rank = [&](size_t i) {
    return std::pair(now < states_[i].avoid_until, endpoints_[i].priority);
  };
  std::vector<size_t> order(endpoints_.size());
  std::iota(order.begin(), order.end(), 0);
  std::stable_sort(order.begin(), order.end(),
                   [&](size_t a, size_t b) { return rank(a) < rank(b); });

  // Each of the best gains its weight; the richest goes first and pays for all.
  size_t richest = 0;
  int64_t gained = 0;
  for (size_t at = 0; at < order.size() && rank(order[at]) == rank(order[0]); ++at) {
    const int64_t weight = std::max<int64_t>(endpoints_[order[at]].weight, 1);
    states_[order[at]].credit += weight;
    gained += weight;
    if (states_[order[at]].credit > states_[order[richest]].credit) richest = at;
  }
  states_[order[richest]].credit -= gained;
  std::swap(order[0], order[richest]);
  return order;
}

void EndpointBalancer::OnConnect(size_t index, bool ok, base::Duration now) {
  const std::lock_guard lock(mutex_);
  const base::Duration delay = std::min(retry_delay_, base::Duration::max() - now);
  states_[index].avoid_until = ok ? base::Duration::min() : now + delay;
}

void RunTcpProxy(const std::vector<ListeningSocket>& sockets, std::vector<SrvRecord> endpoints,
                 base::Duration retry_delay) {
  // The threads refer to these; this function never returns.
  EndpointBalancer balancer(std::move(endpoints), retry_delay);
  const Interrupt never;
  std::atomic<rlim_t> connections{0};
  const rlim_t connections_max = ProxyConnectionLimit();
  const auto back_off = [](const std::string& why) {
    LOG_WARN("cannot accept a connection", {"error", why});
    std::this_thread::sleep_for(kProxyOverloadPause);
  };

  std::vector<pollfd> listeners;
  listeners.reserve(sockets.size());
  for (const ListeningSocket& listening : sockets)
    listeners.push_back({.fd = listening.fd.get(), .events = POLLIN, .revents = 0});
  while (true) {
    if (::poll(listeners.data(), listeners.size(), -1) <= 0) continue;
    if (connections.load() >= connections_max) {
      back_off(fmt::format("{} are open", connections_max));
      continue;
    }
    for (const pollfd& listener : listeners) {
      Fd accepted(::accept4(listener.fd, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
      if (accepted.get() < 0) {
        if (!WouldBlock() && errno != ECONNABORTED) back_off(ErrnoText(errno));
        continue;
      }
      ++connections;
      try {
        std::thread([&balancer, &never, &connections, client = std::move(accepted)] {
          ServeProxyClient(client, balancer, never);
          --connections;
        }).detach();
      } catch (const std::system_error& no_thread) {
        --connections;
        back_off(no_thread.what());
      }
    }
  }
}

}  // namespace net
