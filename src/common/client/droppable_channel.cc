#include "client/droppable_channel.h"

#include <fcntl.h>
#include <grpc/support/sync.h>
#include <grpcpp/create_channel.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <utility>

namespace client {
namespace {

// The kernel never gives two sockets the same. 0: `fd` is no socket.
uint64_t CookieOf(int fd) {
  uint64_t cookie = 0;
  socklen_t size = sizeof cookie;
  return ::getsockopt(fd, SOL_SOCKET, SO_COOKIE, &cookie, &size) == 0 ? cookie : 0;
}

// The socket of a channel's last attempt. gRPC owns it, and its number may have been reused since.
class LastSocket {
 public:
  void Set(int fd) {
    cookie_ = CookieOf(fd);
    fd_ = fd;
  }

  // The attempt then fails, and gRPC closes the socket.
  void ShutDown() const {
    const uint64_t cookie = cookie_;
    const int fd = fd_;
    if (cookie == 0 || CookieOf(fd) != cookie) return;
    const int held = ::fcntl(fd, F_DUPFD_CLOEXEC, 0);
    if (held < 0) return;
    if (CookieOf(held) == cookie) ::shutdown(held, SHUT_RDWR);
    ::close(held);
  }

 private:
  std::atomic<int> fd_ = -1;
  std::atomic<uint64_t> cookie_ = 0;
};

// Begins with the layout of grpc_socket_mutator, which gRPC's installed headers only declare.
struct SocketObserver {
  struct Callbacks {
    bool (*on_socket)(int fd, SocketObserver*);
    int (*compare)(SocketObserver*, SocketObserver*);
    void (*destroy)(SocketObserver*);
    void (*instead_of_on_socket)();
  };
  const Callbacks* callbacks;
  gpr_refcount references;
  std::shared_ptr<LastSocket> socket;
};

// The caller has its one reference.
grpc_socket_mutator* NewSocketObserver(std::shared_ptr<LastSocket> socket) {
  static constexpr SocketObserver::Callbacks kCallbacks = {
      .on_socket =
          [](int fd, SocketObserver* self) {
            self->socket->Set(fd);
            return true;
          },
      .compare = [](SocketObserver* a,
                    SocketObserver* b) { return std::greater()(a, b) - std::less()(a, b); },
      .destroy = [](SocketObserver* self) { delete self; }};
  auto* observer = new SocketObserver{.callbacks = &kCallbacks, .socket = std::move(socket)};
  gpr_ref_init(&observer->references, 1);
  return reinterpret_cast<grpc_socket_mutator*>(observer);
}

}  // namespace

std::shared_ptr<grpc::Channel> NewDroppableChannel(
    const std::string& target, const std::shared_ptr<grpc::ChannelCredentials>& credentials,
    grpc::ChannelArguments arguments) {
  const auto socket = std::make_shared<LastSocket>();
  arguments.SetSocketMutator(NewSocketObserver(socket));
  auto channel = grpc::CreateCustomChannel(target, credentials, arguments);
  return {channel.get(), [channel, socket](grpc::Channel*) mutable {
            channel.reset();  // first, or it would begin another attempt
            socket->ShutDown();
          }};
}

}  // namespace client
