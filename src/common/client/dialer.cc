#include "client/dialer.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "base/status.h"

namespace client {
namespace {

constexpr std::chrono::milliseconds kPollInterval(5);
constexpr std::chrono::seconds kLookupIntervalMin(1);
// A reconnection waits this long for its lookup, and then tries the known addresses meanwhile.
constexpr std::chrono::milliseconds kLookupPatience(300);
// As in RFC 8305. gRPC would spend a call's whole time on the address of a dead host.
constexpr std::chrono::milliseconds kNextAddressAfter(250);

}  // namespace

Dialer::Dialer(Endpoint endpoint, NewChannel new_channel)
    : endpoint_(std::move(endpoint)), new_channel_(std::move(new_channel)) {
  if (endpoint_.needs_lookup()) {
    channel_ = base::MakeStatus(absl::StatusCode::kUnavailable,
                                "the DNS lookup of {} has not finished", endpoint_.host);
    const base::MutexLock lock(mutex_);
    Adopt(net::KnownAddresses(endpoint_.host));
  } else {
    channel_ = new_channel_(endpoint_.target);
  }
}

grpc_connectivity_state Dialer::Poll() {
  const base::MutexLock lock(mutex_);
  if (!endpoint_.needs_lookup()) return (*channel_)->GetState(true);

  const Clock::time_point now = Clock::now();
  const bool connected = channel_.ok() && (*channel_)->GetState(false) == GRPC_CHANNEL_READY;
  if (!connected && !lookup_.valid() && now - lookup_began_ >= kLookupIntervalMin) {
    lookup_ = net::LookUp(endpoint_.host).result;
    lookup_began_ = now;
  }
  if (lookup_.valid()) {
    if (lookup_.wait_for(std::chrono::seconds(0)) == std::future_status::ready) {
      Adopt(std::exchange(lookup_, {}).get());
    } else if (!channel_.ok() || now - lookup_began_ < kLookupPatience) {
      return GRPC_CHANNEL_CONNECTING;
    }
  }
  return Connect(now);
}

grpc_connectivity_state Dialer::Connect(Clock::time_point now) {
  grpc_connectivity_state state = GRPC_CHANNEL_TRANSIENT_FAILURE;
  for (size_t i = 0; i < addresses_.size(); ++i) {
    if (i == attempts_.size()) {
      if (state == GRPC_CHANNEL_CONNECTING && now - last_attempt_began_ < kNextAddressAfter) break;
      attempts_.push_back(i == 0 ? *channel_ : NewChannelTo(addresses_[i]));
      last_attempt_began_ = now;
    }
    const grpc_connectivity_state of_attempt = attempts_[i]->GetState(true);
    if (of_attempt == GRPC_CHANNEL_READY) {
      channel_ = attempts_[i];
      addresses_[0].swap(addresses_[i]);
      attempts_.clear();
      return GRPC_CHANNEL_READY;
    }
    if (of_attempt != GRPC_CHANNEL_TRANSIENT_FAILURE) state = GRPC_CHANNEL_CONNECTING;
  }
  return state;
}

Channel Dialer::NewChannelTo(const std::string& address) const {
  return new_channel_(TargetOf({address}, endpoint_.port));
}

void Dialer::Adopt(const net::Addresses& addresses) {
  if (!addresses.ok()) {
    // Known addresses outlast an outage of DNS, which often runs in the cluster that is down.
    if (channel_.ok()) return;
    channel_ = base::MakeStatus(absl::StatusCode::kUnavailable, "DNS resolution failed for {}: {}",
                                endpoint_.host, base::Message(addresses.status()));
  } else if (!std::ranges::is_permutation(*addresses, addresses_)) {
    addresses_ = *addresses;
    channel_ = NewChannelTo(addresses_[0]);
    attempts_.clear();
  }
}

void Dialer::Wait(Deadline deadline) const {
  const Deadline until = std::min(deadline, std::chrono::system_clock::now() + kPollInterval);
  const absl::StatusOr<Channel> current = channel();
  if (!current.ok()) return std::this_thread::sleep_until(until);
  (*current)->WaitForStateChange((*current)->GetState(false), until);
}

absl::StatusOr<Channel> Dialer::Await(Deadline deadline, bool fail_fast) {
  while (endpoint_.needs_lookup()) {
    const grpc_connectivity_state state = Poll();
    if (state == GRPC_CHANNEL_READY) break;
    if (fail_fast && state == GRPC_CHANNEL_TRANSIENT_FAILURE) break;
    if (std::chrono::system_clock::now() >= deadline) {
      return absl::DeadlineExceededError("context deadline exceeded");
    }
    Wait(deadline);
  }
  return channel();
}

absl::StatusOr<Channel> Dialer::channel() const {
  const base::MutexLock lock(mutex_);
  return channel_;
}

}  // namespace client
