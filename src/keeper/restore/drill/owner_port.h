// A TCP port on loopback in front of a Unix socket, for clients that cannot use one. Every local
// user can connect to such a port, so it asks the kernel who owns the other end of each connection,
// and closes all but those of this process's user and of root. Created and destroyed on one thread;
// it serves on threads of its own, two for each of at most 500 connections.
#pragma once

#include <cstdint>
#include <future>
#include <list>
#include <memory>
#include <string>
#include <thread>

#include "absl/status/statusor.h"
#include "net/sockets.h"

namespace drill {

class OwnerPort {
 public:
  // Takes 127.0.0.1:`port`, or a free port for 0. Clients wait until Serve.
  static absl::StatusOr<std::unique_ptr<OwnerPort>> Open(uint16_t port);
  ~OwnerPort();  // closes all connections

  uint16_t port() const { return listener_.port; }
  // Call once.
  void Serve(std::string socket_path);

 private:
  struct Link {
    net::Fd client, server;
    std::future<void> relayed;
  };

  explicit OwnerPort(net::ListeningSocket listener) : listener_(std::move(listener)) {}
  void AcceptAll(const std::string& socket_path);

  const net::ListeningSocket listener_;
  std::list<Link> links_;  // of the acceptor, until it has ended
  std::thread acceptor_;
};

}  // namespace drill
