// What members tell each other before one of them compacts or defragments: both sides of
// GET /engram/space on the peer port. Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/mutex.h"
#include "member/member.h"
#include "net/http.h"

namespace space {

inline constexpr std::string_view kSpacePath = "/engram/space";

struct OwnState {
  int64_t watched_revision = 0;  // every watcher has been sent all events up to here
  bool busy = false;             // it defragments, is about to, or has worse than a slow WAL

  std::string Encode() const;
};

class PeerRoute final : public net::HttpHandler {
 public:
  // `next` serves all other paths, and outlives the route.
  PeerRoute(uint64_t cluster_id, std::function<OwnState()> state, net::HttpHandler& next)
      : cluster_id_(cluster_id), state_(std::move(state)), next_(next) {}
  void OnRequest(std::shared_ptr<net::HttpExchange> exchange) override;

 private:
  const uint64_t cluster_id_;
  const std::function<OwnState()> state_;
  net::HttpHandler& next_;
};

// Of all other members together.
struct PeerStates {
  int64_t watched_revision = INT64_MAX;  // the lowest of those that have said theirs
  bool knows_all_watchers = true;
  bool all_idle = true;  // each has responded, and none is busy

  // etcd, or a member without autopilot, does not know the route, and counts as idle.
  void Add(const absl::StatusOr<peer::Answer>& response, uint64_t cluster_id);
};

// One round of calls to all other members. It ends within an election timeout for each URL.
class PeerPoll {
 public:
  static std::shared_ptr<PeerPoll> Start(member::Member& member);
  // Empty until all calls have ended.
  std::optional<PeerStates> result() const;

 private:
  mutable base::Mutex mutex_;
  size_t open_calls_ ABSL_GUARDED_BY(mutex_) = 0;
  PeerStates states_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace space
