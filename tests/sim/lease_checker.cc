#include "sim/lease_checker.h"

#include <algorithm>

namespace sim {
namespace {

// Clocks run up to 1 % fast.
Duration ShortestTime(int64_t ttl_seconds) { return milliseconds(ttl_seconds * 980); }

}  // namespace

void LeaseChecker::OnGranted(int64_t id, int64_t ttl_seconds, raft::Index index) {
  lives_[id] = {.ttl_seconds = ttl_seconds,
                .granted_index = index,
                .promised = world_.now() + ShortestTime(ttl_seconds)};
}

void LeaseChecker::OnRevoked(int64_t id, raft::Index index) {
  lives_.at(id).ended_index = index;
  last_ended_ = id;
}

void LeaseChecker::OnExpired(int64_t id, raft::Index index, raft::Term term) {
  world_.Note(Count::kExpiries);
  OnRevoked(id, index);
  Life& life = lives_.at(id);
  life.expired = world_.now();
  if (life.expired < life.promised) {
    world_.Fail("lease {} expires {} ms earlier than promised", id,
                (life.promised - life.expired) / milliseconds(1));
  } else if (life.expired < life.received[term]) {
    world_.Fail("lease {} expires although its renewal reached the leader in time", id);
  }
}

void LeaseChecker::OnRenewalArrived(int64_t id, raft::Term term) {
  const auto found = lives_.find(id);
  if (found == lives_.end()) return;
  Life& life = found->second;
  if (world_.now() < std::max(life.promised, life.received[term]))
    life.received[term] = world_.now() + ShortestTime(life.ttl_seconds);
}

LeaseChecker::Life* LeaseChecker::Find(const Request& request, int64_t ttl_seconds) {
  const auto found = lives_.find(request.id);
  if (found == lives_.end()) {
    world_.Fail("lease {} is found or renewed, and was never granted", request.id);
    return nullptr;
  }
  Life& life = found->second;
  if (life.ended_index != 0 && life.ended_index <= request.floor)
    world_.Fail("lease {} is found or renewed after a client has seen it end", request.id);
  if (life.ttl_seconds != ttl_seconds)
    world_.Fail("lease {} is reported with a TTL of {} s", request.id, ttl_seconds);
  return world_.failed() ? nullptr : &life;
}

void LeaseChecker::OnRenewed(const Request& request, int64_t ttl_seconds) {
  Life* const life = Find(request, ttl_seconds);
  if (life == nullptr) return;
  life->promised = std::max(life->promised, request.begun + ShortestTime(ttl_seconds));
  if (life->expired < life->promised)
    world_.Fail("lease {} is renewed, and has expired earlier than that promises", request.id);
}

void LeaseChecker::OnMissing(const Request& request) {
  const auto found = lives_.find(request.id);
  if (found == lives_.end()) return;
  const Life& life = found->second;
  if (life.ended_index == 0 && life.granted_index <= request.floor)
    world_.Fail("lease {} is reported missing, and exists", request.id);
}

}  // namespace sim
