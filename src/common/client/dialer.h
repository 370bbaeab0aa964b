// Internal to the library: the gRPC channel of one endpoint. A channel has fixed addresses, so a
// name is looked up again at each reconnection, and gets a new channel when it has moved.
// Thread-safe. It has no thread: it makes progress while somebody polls it.
#pragma once

#include <grpcpp/channel.h>

#include <chrono>
#include <functional>
#include <future>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/mutex.h"
#include "client/endpoint.h"
#include "net/lookup.h"

namespace client {

using Deadline = std::chrono::system_clock::time_point;
using Channel = std::shared_ptr<grpc::Channel>;

class Dialer {
 public:
  using NewChannel = std::function<Channel(const std::string& target)>;
  Dialer(Endpoint endpoint, NewChannel new_channel);

  // Connects if need be, without waiting.
  grpc_connectivity_state Poll();
  // Gives gRPC a few milliseconds to change the state.
  void Wait(Deadline deadline) const;
  // The channel for a call. For an address it is there at once, and gRPC lets the call wait. For a
  // name this waits until it is connected or, with `fail_fast`, has failed to connect.
  absl::StatusOr<Channel> Await(Deadline deadline, bool fail_fast);

  // An error, with the reason, until the name has been resolved once.
  absl::StatusOr<Channel> channel() const;

 private:
  using Clock = std::chrono::steady_clock;
  void Adopt(const net::Addresses& addresses) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  grpc_connectivity_state Connect(Clock::time_point now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Channel NewChannelTo(const std::string& address) const;

  const Endpoint endpoint_;
  const NewChannel new_channel_;
  mutable base::Mutex mutex_;
  absl::StatusOr<Channel> channel_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::string> addresses_ ABSL_GUARDED_BY(mutex_);  // that of channel_ first
  // While it is not connected: the channels of the first addresses, which race.
  std::vector<Channel> attempts_ ABSL_GUARDED_BY(mutex_);
  Clock::time_point last_attempt_began_ ABSL_GUARDED_BY(mutex_);
  std::shared_future<net::Addresses> lookup_ ABSL_GUARDED_BY(mutex_);  // valid until it is adopted
  Clock::time_point lookup_began_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace client
