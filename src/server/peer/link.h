// What the parts of one transport have in common: who we are, what we say of ourselves, how we
// check others. Immutable once the transport has started; thread-safe.
#pragma once

#include <atomic>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "base/clock.h"
#include "base/urls.h"
#include "net/http_client.h"
#include "peer/active_state.h"
#include "peer/peer_metrics.h"
#include "peer/transport.h"

namespace peer {

struct HttpTransportOptions {
  std::string version = "3.7.3";       // the etcd version this member stands for
  std::vector<std::string> peer_urls;  // advertised
  net::HttpClientOptions client;       // for dialing
  base::Duration snapshot_answer_timeout = std::chrono::minutes(5);
  // The longest silence of a stream, and the longest wait for the response to a message. At least
  // 5 s: a stream carries something, a link heartbeat if nothing else, every 5/3 s.
  base::Duration read_timeout = std::chrono::seconds(5);
  base::Duration write_timeout = std::chrono::seconds(5);  // without progress
  PeerMetrics metrics = PeerMetrics();
};

using Headers = std::vector<std::pair<std::string, std::string>>;

struct Link {
  HttpTransportOptions options;
  Identity identity;
  Host* host = nullptr;

  // What etcd's members say of themselves in every request.
  Headers RequestHeaders() const;
};

// Why the sender of a request or a response cannot be talked to: etcd's "incompatible version" and
// "cluster ID mismatch", both FailedPrecondition. InvalidArgument when `version` is no version at
// all. Empty texts count as headers left out.
absl::Status CheckSender(const Link& link, std::string_view version,
                         std::string_view min_cluster_version, std::string_view cluster_id);

// Whether a message of this type keeps its sender when a member passes it on to the leader. It may
// then arrive from another member than `from`, and even at `from` itself.
inline bool MayBeRelayed(raft::MessageType type) {
  return type == raft::MessageType::kProp || type == raft::MessageType::kReadIndex ||
         type == raft::MessageType::kTransferLeader;
}

// The URLs of one member: one is used until it fails. Thread-safe.
class UrlPicker {
 public:
  explicit UrlPicker(const std::vector<std::string>& urls) { Update(urls); }
  void Update(const std::vector<std::string>& urls);
  // nullopt when the member has no usable URL.
  std::optional<base::Url> Pick() const;
  // The one picked did not work; others go on to the next, unless somebody did that already.
  void Unreachable(const base::Url& url);

 private:
  mutable std::mutex mutex_;
  std::vector<base::Url> urls_;  // guarded by mutex_
  size_t current_ = 0;           // guarded by mutex_
};

// Whether messages to and from a member get through, and how much. Thread-safe.
class Activity {
 public:
  Activity(const Link& link, raft::NodeId id);
  // `what` and `why` are logged if the event makes the member inactive.
  void On(ActiveState::Event event, std::string_view what = {}, std::string_view why = {});
  // A message to the member failed or was dropped, or what it sent could not be read.
  void CountFailure(PeerMetrics::Direction direction) const { metrics_.OnFailure(direction, id_); }
  std::optional<base::Duration> since() const;
  void CountSent(uint64_t bytes) { sent_bytes_.fetch_add(bytes, std::memory_order_relaxed); }
  void CountReceived(uint64_t bytes) {
    received_bytes_.fetch_add(bytes, std::memory_order_relaxed);
  }
  uint64_t sent_bytes() const { return sent_bytes_.load(std::memory_order_relaxed); }
  uint64_t received_bytes() const { return received_bytes_.load(std::memory_order_relaxed); }

 private:
  const PeerMetrics metrics_;
  const raft::NodeId local_id_;
  const raft::NodeId id_;
  mutable std::mutex mutex_;
  ActiveState state_;  // guarded by mutex_
  std::atomic<uint64_t> sent_bytes_{0};
  std::atomic<uint64_t> received_bytes_{0};
};

}  // namespace peer
