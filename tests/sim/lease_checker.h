// Checks responses to lease calls, and expiries, against the committed log. One thread.
#pragma once

#include <cstdint>
#include <map>

#include "raft/types.h"
#include "sim/world.h"

namespace sim {

class LeaseChecker {
 public:
  explicit LeaseChecker(World& world) : world_(world) {}

  // --- the log, in its order ---
  void OnGranted(int64_t id, int64_t ttl_seconds, raft::Index index);
  void OnRevoked(int64_t id, raft::Index index);
  void OnExpired(int64_t id, raft::Index index, raft::Term term);

  // --- clients ---
  struct Request {
    int64_t id = 0;
    Duration begun{};
    raft::Index floor = 0;  // the highest index that a client had seen by then
  };
  Request Begin(int64_t id, raft::Index floor) const { return {id, world_.now(), floor}; }
  // A renewal reaches the leader of `term`, which may never get to acknowledge it.
  void OnRenewalArrived(int64_t id, raft::Term term);
  void OnRenewed(const Request& request, int64_t ttl_seconds);
  void OnFound(const Request& request, int64_t ttl_seconds) { Find(request, ttl_seconds); }
  void OnMissing(const Request& request);

  // 0 before any has ended.
  int64_t last_ended() const { return last_ended_; }

 private:
  // From one grant of an id to its end.
  struct Life {
    int64_t ttl_seconds = 0;
    raft::Index granted_index = 0;
    raft::Index ended_index = 0;  // 0: it is alive
    Duration expired = kNever;
    Duration promised{};                      // no leader may expire it before
    std::map<raft::Term, Duration> received;  // nor the leader of this term before this time
  };

  // The latest life of the lease. Fails the run, and returns null, if `request` cannot have seen
  // it.
  Life* Find(const Request& request, int64_t ttl_seconds);

  World& world_;
  std::map<int64_t, Life> lives_;  // the latest of each id
  int64_t last_ended_ = 0;
};

}  // namespace sim
