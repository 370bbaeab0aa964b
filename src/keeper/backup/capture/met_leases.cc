#include "capture/met_leases.h"

#include <algorithm>
#include <chrono>
#include <functional>
#include <utility>

#include "capture/quorum.h"
#include "client/methods.h"
#include "proto/rpc.pb.h"

namespace capture {
namespace {

constexpr base::Duration kLookUpTimeout = std::chrono::seconds(5);
// Each takes a thread while it waits.
constexpr size_t kLookUpsAtOnce = 64;
// Forgotten all at once, which costs a look-up each.
constexpr size_t kKnownLeasesMax = 1'000'000;
// A longer bound says nothing of the TTL, and would let a dead client's lock last as long.
constexpr base::Duration kEndedLeaseLifeMax = std::chrono::minutes(1);

}  // namespace

// The id of a lease that has ended may be granted again, with another TTL. So a lease is known only
// while the first key that was seen with it has it.
void MetLeases::Meet(std::string_view key, int64_t lease, int64_t revision, base::Duration since) {
  const size_t hash = std::hash<std::string_view>()(key);
  if (const auto held = lease_by_key_.find(hash);
      held != lease_by_key_.end() && held->second != lease) {
    known_.erase(held->second);
    lease_by_key_.erase(held);
  }
  if (lease == 0 || !known_.insert(lease).second) return;
  lease_by_key_[hash] = lease;
  waiting_.push_back({.id = lease, .revision = revision, .since = since});
  if (lease_by_key_.size() >= kKnownLeasesMax) Forget();
}

void MetLeases::Forget() {
  known_.clear();
  lease_by_key_.clear();
}

void MetLeases::LookUp(client::Client& member) {
  while (!waiting_.empty()) {
    std::vector<absl::StatusOr<etcdserverpb::LeaseTimeToLiveResponse>> answers(
        std::min(waiting_.size(), kLookUpsAtOnce));
    network_.CallAll(answers.size(), [&](size_t i) {
      etcdserverpb::LeaseTimeToLiveRequest request;
      request.set_id(waiting_[i].id);
      answers[i] = member.Call(client::kLeaseTimeToLive, request,
                               {.timeout = kLookUpTimeout, .fail_fast = true});
    });

    for (const auto& answer : answers) {
      member_answers_ = !IsUnreachable(answer.status());
      if (!member_answers_) return;
      const Waiting lease = waiting_.front();
      waiting_.pop_front();
      int64_t ttl_seconds = answer.ok() ? answer->grantedttl() : 0;
      const int64_t revision = ttl_seconds > 0 ? lease.revision : 0;
      // Of a lease that has ended already, it is known how long its keys lasted at most.
      const base::Duration life = clock_.Wall() - lease.since;
      if (answer.ok() && ttl_seconds == 0 && life >= base::Duration(0) &&
          life < kEndedLeaseLifeMax) {
        ttl_seconds = std::chrono::floor<std::chrono::seconds>(life).count() + 1;
      }
      grants_.push_back({.id = lease.id, .ttl_seconds = ttl_seconds, .revision = revision});
    }
  }
}

MetLeases::Grants MetLeases::Take(client::Client& member) {
  LookUp(member);
  const bool complete = waiting_.empty();
  if (!complete) Forget();
  for (const Waiting& lease : std::exchange(waiting_, {}))
    grants_.push_back({.id = lease.id, .ttl_seconds = 0});
  return {.all = std::exchange(grants_, {}), .complete = complete};
}

}  // namespace capture
