#include "net/server.h"

#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <condition_variable>
#include <deque>
#include <list>
#include <mutex>
#include <thread>
#include <utility>

#include "base/check.h"
#include "base/limit.h"
#include "base/status.h"
#include "base/task_queue.h"
#include "net/connection.h"
#include "net/loop.h"
#include "net/sockets.h"
#include "net/tls.h"

namespace net {
namespace {

constexpr int kAcceptsPerTurn = 64;
constexpr base::Duration kAcceptPause = std::chrono::milliseconds(100);

// For a listener without a quota.
uint32_t DefaultConnectionsMax() {
  constexpr uint64_t kReservedFiles = 150;
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return 1024;
  const uint64_t files = limit.rlim_cur;
  return static_cast<uint32_t>(
      std::clamp<uint64_t>(files > kReservedFiles ? files - kReservedFiles : 16, 16, 10'000'000));
}

// The kernel lets such sockets be bound together as long as neither listens.
bool Overlap(const ListeningSocket& a, const ListeningSocket& b) {
  const auto is_wildcard = [](const ListeningSocket& socket) {
    return socket.address.starts_with("[::]:") || socket.address.starts_with("0.0.0.0:");
  };
  return a.address == b.address || (a.port == b.port && (is_wildcard(a) || is_wildcard(b)));
}

// Runs `work` on the loop and waits for it. Not from a loop thread.
void RunOn(Loop& loop, absl::AnyInvocable<void()> work) {
  struct Done {
    std::mutex mutex;
    std::condition_variable changed;
    bool done = false;
  };
  auto done = std::make_shared<Done>();
  loop.Post([done, work = std::move(work)]() mutable {
    work();
    std::lock_guard lock(done->mutex);
    done->done = true;
    done->changed.notify_all();
  });
  std::unique_lock lock(done->mutex);
  done->changed.wait(lock, [&] { return done->done; });
}

}  // namespace

bool ConnectionQuota::TryTake() {
  uint32_t left = free_.load(std::memory_order_relaxed);
  while (left > 0 && !free_.compare_exchange_weak(left, left - 1, std::memory_order_relaxed)) {
  }
  if (left == 0) return false;
  if (whole_ == nullptr || whole_->TryTake()) return true;
  free_.fetch_add(1, std::memory_order_relaxed);
  return false;
}

void ConnectionQuota::GiveBack() {
  free_.fetch_add(1, std::memory_order_relaxed);
  if (whole_ != nullptr) whole_->GiveBack();
}

struct Server::Impl {
  explicit Impl(LoopPool& pool);

  class ListenerImpl;
  struct PerLoop;

  // False if that was done before.
  bool StopAccepting();

  void ConnectionGone() {
    std::lock_guard lock(mutex);
    --open;
    if (open == 0) none_left.notify_all();
  }

  LoopPool& loops;
  std::function<void(const RejectedConnection&)> on_rejected;
  std::vector<std::unique_ptr<ListenerImpl>> listeners;
  // For name look-ups of client certificates, which are few and rare.
  base::TaskQueue blocking{/*threads=*/8, /*queue_max=*/1024};
  bool accepting = true;
  bool shut_down = false;
  mutable std::mutex mutex;
  std::condition_variable none_left;
  uint32_t open =
      0;  // guarded by mutex: connections of all listeners, those on their way to a loop included
};

// The connections of one listener on one loop. Loop thread only.
struct Server::Impl::PerLoop final : public ConnectionOwner {
  PerLoop(Impl& server_impl, ListenerImpl& of, Loop& on)
      : impl(server_impl), listener(of), loop(on) {}

  void Adopt(Fd fd, std::string remote_address, std::string remote_ip, std::string local_address);
  const ListenerOptions& options() const override;
  void OnConnectionClosed(Connection* connection) override;
  void OnRejected(const RejectedConnection& rejected) override {
    if (impl.on_rejected) impl.on_rejected(rejected);
  }
  void OnUseful(Connection* connection) override {
    if (!connection->unfinished) return;
    connection->unfinished = false;
    unfinished.erase(connection->unfinished_position);
  }
  void RunBlocking(Loop& on, absl::AnyInvocable<bool()> work,
                   absl::AnyInvocable<void(bool)> done) override {
    impl.blocking.Post([&on, work = std::move(work), done = std::move(done)]() mutable {
      const bool result = work();
      on.Post([done = std::move(done), result]() mutable { done(result); });
    });
  }

  Impl& impl;
  ListenerImpl& listener;
  Loop& loop;
  std::vector<std::shared_ptr<Connection>> connections;
  std::list<Connection*> unfinished;  // oldest first
  bool closing = false;
};

class Server::Impl::ListenerImpl final : public Listener {
 public:
  ListenerImpl(Impl& impl, ListenerOptions options) : impl_(impl), options_(std::move(options)) {
    connections_max_ = options_.connections_max;
    if (connections_max_ == 0)
      connections_max_ = options_.quota != nullptr ? UINT32_MAX : DefaultConnectionsMax();
    for (size_t i = 0; i < impl_.loops.size(); ++i) {
      per_loop_.push_back(std::make_unique<PerLoop>(impl_, *this, impl_.loops.at(i)));
    }
  }

  uint16_t port() const override { return acceptors_.front()->socket.port; }
  const std::string& address() const override { return acceptors_.front()->socket.address; }
  uint32_t connections() const override { return count_.load(std::memory_order_relaxed); }
  const ListenerOptions& options() const { return options_; }

  void Start(std::vector<ListeningSocket> sockets) {
    for (ListeningSocket& socket : sockets) {
      auto acceptor = std::make_unique<Acceptor>(*this, impl_.loops.Next(), std::move(socket));
      acceptors_.push_back(std::move(acceptor));
    }
    for (auto& acceptor : acceptors_) {
      acceptor->loop.Post([a = acceptor.get()] { a->Open(); });
    }
  }

  // Closes the listening sockets. Waits until no loop can accept any more.
  void StopAccepting() {
    for (auto& acceptor : acceptors_) {
      RunOn(acceptor->loop, [a = acceptor.get()] { a->Close(); });
    }
    if (!options_.address.path.empty() && !acceptors_.empty())
      ::unlink(options_.address.path.c_str());
  }

  void DrainAll() {
    for (auto& state : per_loop_) {
      RunOn(state->loop, [s = state.get()] {
        s->closing = true;
        // Draining may close connections, which changes the list.
        const std::vector<std::shared_ptr<Connection>> all = s->connections;
        for (const auto& connection : all) connection->Drain();
      });
    }
  }

  void CloseAll() {
    for (auto& state : per_loop_) {
      RunOn(state->loop, [s = state.get()] {
        s->closing = true;
        const std::vector<std::shared_ptr<Connection>> all = s->connections;
        for (const auto& connection : all) connection->Close();
      });
    }
  }

  void Gone() {
    if (options_.quota != nullptr) options_.quota->GiveBack();
    const uint32_t before = count_.fetch_sub(1, std::memory_order_relaxed);
    if (before < connections_max_) return;
    for (auto& acceptor : acceptors_) {
      acceptor->loop.Post([a = acceptor.get()] { a->Resume(); });
    }
  }

 private:
  friend struct PerLoop;

  // One listening socket, on the loop that accepts from it.
  struct Acceptor final : public FdWatcher {
    Acceptor(ListenerImpl& of, Loop& on, ListeningSocket from)
        : listener(of), loop(on), socket(std::move(from)) {}

    void Open() {
      if (closed) return;
      const absl::Status status = loop.AddFd(socket.fd.get(), this, true, false);
      CHECK(status.ok());
      open = true;
    }
    void Close() {
      closed = true;
      loop.Cancel(&timer);
      if (open) loop.RemoveFd(socket.fd.get(), this);
      open = false;
      socket.fd.Reset();
    }
    void Pause() {
      if (paused || !open) return;
      paused = true;
      loop.UpdateFd(socket.fd.get(), this, false, false);
    }
    void Resume() {
      if (!paused || !open) return;
      paused = false;
      loop.UpdateFd(socket.fd.get(), this, true, false);
    }

    // For a shortage whose end this listener is not told of. Trying again at once would spin.
    void PauseBriefly() {
      Pause();
      loop.Cancel(&timer);
      timer = loop.RunAfter(kAcceptPause, [this] {
        timer = TimerId{};
        Resume();
      });
    }

    void OnFdReady(bool, bool, bool) override {
      ConnectionQuota* const quota = listener.options_.quota.get();
      for (int i = 0; i < kAcceptsPerTurn && open && !paused; ++i) {
        if (listener.count_.load(std::memory_order_relaxed) >= listener.connections_max_) {
          base::LimitReached(base::Limit::kConnections);
          return Pause();
        }
        if (quota != nullptr && !quota->TryTake()) {
          if (i > 0) return;  // called again if somebody is really waiting
          base::LimitReached(base::Limit::kConnections);
          return PauseBriefly();
        }

        sockaddr_storage remote{};
        socklen_t length = sizeof remote;
        Fd fd(::accept4(socket.fd.get(), reinterpret_cast<sockaddr*>(&remote), &length,
                        SOCK_NONBLOCK | SOCK_CLOEXEC));
        if (fd.get() >= 0) {
          listener.Accepted(std::move(fd), remote, length);
          continue;
        }
        const int error = errno;
        if (quota != nullptr) quota->GiveBack();
        if (error == EAGAIN) return;
        if (error == EMFILE || error == ENFILE || error == ENOBUFS || error == ENOMEM)
          return PauseBriefly();
        // Anything else concerns the one connection that was lost, not the listener.
      }
    }

    ListenerImpl& listener;
    Loop& loop;
    ListeningSocket socket;
    bool open = false;
    bool closed = false;
    bool paused = false;
    TimerId timer;
  };

  void Accepted(Fd fd, const sockaddr_storage& remote, socklen_t length) {
    {
      std::lock_guard lock(impl_.mutex);
      ++impl_.open;
    }
    count_.fetch_add(1, std::memory_order_relaxed);
    sockaddr_storage local{};
    socklen_t local_length = sizeof local;
    if (::getsockname(fd.get(), reinterpret_cast<sockaddr*>(&local), &local_length) != 0) {
      local.ss_family = AF_UNIX;
    }
    Loop& loop = impl_.loops.Next();
    PerLoop* state = per_loop_[loop.index()].get();
    loop.Post([state, fd = std::move(fd), remote_address = AddressText(remote, length),
               remote_ip = AddressIp(remote),
               local_address = AddressText(local, local_length)]() mutable {
      state->Adopt(std::move(fd), std::move(remote_address), std::move(remote_ip),
                   std::move(local_address));
    });
  }

  Impl& impl_;
  const ListenerOptions options_;
  uint32_t connections_max_ = 0;
  std::atomic<uint32_t> count_{0};
  std::vector<std::unique_ptr<PerLoop>> per_loop_;
  std::vector<std::unique_ptr<Acceptor>> acceptors_;
};

Server::Impl::Impl(LoopPool& pool) : loops(pool) {}

bool Server::Impl::StopAccepting() {
  if (!std::exchange(accepting, false)) return false;
  for (auto& listener : listeners) listener->StopAccepting();
  return true;
}

const ListenerOptions& Server::Impl::PerLoop::options() const { return listener.options(); }

void Server::Impl::PerLoop::Adopt(Fd fd, std::string remote_address, std::string remote_ip,
                                  std::string local_address) {
  if (closing) {
    fd.Reset();
    listener.Gone();
    return impl.ConnectionGone();
  }
  auto connection =
      std::make_shared<Connection>(loop, *this, fd.Release(), std::move(remote_address),
                                   std::move(remote_ip), std::move(local_address));
  connection->registry_index = connections.size();
  connections.push_back(connection);
  connection->unfinished = true;
  connection->unfinished_position = unfinished.insert(unfinished.end(), connection.get());
  if (!connection->Open()) return connection->Close();
  const size_t unfinished_max =
      std::max<size_t>(1, options().unfinished_connections_max / impl.loops.size());
  if (unfinished.size() > unfinished_max) unfinished.front()->Abort();
}

void Server::Impl::PerLoop::OnConnectionClosed(Connection* connection) {
  OnUseful(connection);
  const size_t index = connection->registry_index;
  if (index + 1 != connections.size()) {
    connections[index] = std::move(connections.back());
    connections[index]->registry_index = index;
  }
  connections.pop_back();
  listener.Gone();
  impl.ConnectionGone();
}

absl::Status CheckAddresses(const std::vector<ListenAddress>& addresses, bool reuse_port) {
  absl::Status status;
  std::vector<ListeningSocket> held;  // so that one address given twice is noticed
  std::vector<std::string> made;
  for (const ListenAddress& address : addresses) {
    absl::StatusOr<std::vector<ListeningSocket>> sockets =
        ListenOn(address, reuse_port, /*accept=*/false);
    if (status = sockets.status(); !status.ok()) break;
    const bool is_unix = !address.path.empty();
    if (is_unix) made.push_back(address.path);
    const ListeningSocket& first = sockets->front();
    if ((is_unix || !reuse_port) && std::any_of(held.begin(), held.end(), [&](const auto& other) {
          return Overlap(first, other);
        })) {
      status = base::MakeStatus(absl::StatusCode::kAlreadyExists,
                                "listen {} {}: bind: address already in use",
                                is_unix ? "unix" : "tcp", first.address);
      break;
    }
    std::move(sockets->begin(), sockets->end(), std::back_inserter(held));
  }
  for (const std::string& path : made) ::unlink(path.c_str());
  return status;
}

Server::Server(LoopPool& loops) : impl_(std::make_shared<Impl>(loops)) {}

Server::~Server() { Shutdown(base::Duration::zero()); }

void Server::set_on_rejected(std::function<void(const RejectedConnection&)> fn) {
  impl_->on_rejected = std::move(fn);
}

absl::StatusOr<Listener*> Server::Listen(ListenerOptions options) {
  CHECK(options.grpc != nullptr || options.http != nullptr);
  CHECK(options.plain || options.tls != nullptr);
  if (!impl_->accepting) return absl::FailedPreconditionError("the server is shut down");
  ASSIGN_OR_RETURN(std::vector<ListeningSocket> sockets,
                   ListenOn(options.address, options.reuse_port));
  auto listener = std::make_unique<Impl::ListenerImpl>(*impl_, std::move(options));
  listener->Start(std::move(sockets));
  impl_->listeners.push_back(std::move(listener));
  return impl_->listeners.back().get();
}

void Server::Drain() {
  if (!impl_->StopAccepting()) return;
  for (auto& listener : impl_->listeners) listener->DrainAll();
}

void Server::Shutdown(base::Duration grace) {
  Impl& impl = *impl_;
  if (std::exchange(impl.shut_down, true)) return;
  if (grace <= base::Duration::zero()) {
    impl.StopAccepting();
  } else {
    Drain();
    std::unique_lock lock(impl.mutex);
    impl.none_left.wait_for(lock, grace, [&] { return impl.open == 0; });
  }
  impl.blocking.Abandon();
  for (auto& listener : impl.listeners) listener->CloseAll();
  {
    std::unique_lock lock(impl.mutex);
    impl.none_left.wait(lock, [&] { return impl.open == 0; });
  }
  // What the last connections posted to the loops refers to the listeners; once this ran, none of
  // it is left.
  for (size_t i = 0; i < impl.loops.size(); ++i) RunOn(impl.loops.at(i), [] {});
}

uint32_t Server::connections() const {
  std::lock_guard lock(impl_->mutex);
  return impl_->open;
}

}  // namespace net
