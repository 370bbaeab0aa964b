// Renewals and TTL queries, which only the leader can serve and which do not go through the log. A
// follower forwards them at once, however slow its own disk is, and repeats them until a leader
// responds or the request timeout has passed. No thread waits meanwhile.
//
// The leader responds after a linearizable read: it has then applied all that was committed before
// the request arrived, and no successor had been elected by that time.
//
// Thread-safe. `done` runs on any thread, perhaps the caller's.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>

#include "base/executor.h"
#include "cluster/membership.h"
#include "lease/lessor.h"
#include "member/options.h"
#include "member/peer_client.h"
#include "member/raft_inbox.h"
#include "member/status.h"

namespace member {

// Set once nobody waits for the result any more. May be null.
using CancelFlag = std::shared_ptr<const std::atomic<bool>>;

class LeaseService {
 public:
  // All of them outlive the service.
  struct Parts {
    const MemberOptions& options;
    uint64_t id = 0;
    const MemberStatus& status;
    const cluster::Membership& membership;
    lease::Lessor& lessor;
    RaftInbox& raft;
    PeerClient& peers;
    base::Executor& retries;
  };
  explicit LeaseService(const Parts& parts) : parts_(parts) {}

  // The lease's TTL, or 0 if it is gone.
  void Renew(int64_t id, CancelFlag cancelled, ResultCallback<int64_t> done);
  // Empty if the lease is gone.
  void TimeToLive(int64_t id, bool keys, CancelFlag cancelled,
                  ResultCallback<std::optional<LeaseTtl>> done);

  // The same without forwarding: an error unless this member leads.
  void RenewHere(int64_t id, ResultCallback<int64_t> done);
  void TimeToLiveHere(int64_t id, bool keys, ResultCallback<std::optional<LeaseTtl>> done);

 private:
  template <typename T>
  struct Request;
  template <typename T>
  void Attempt(std::unique_ptr<Request<T>> request);
  void Confirm(StatusCallback done);
  // These require a confirmed leader, and the first two a held lease.
  void RenewHeld(int64_t id, bool cleared, ResultCallback<int64_t> done);
  void ClearCheckpoint(int64_t id, ResultCallback<int64_t> done);
  void ReadTimeToLive(int64_t id, bool keys, ResultCallback<std::optional<LeaseTtl>> done);

  const Parts parts_;
};

}  // namespace member
