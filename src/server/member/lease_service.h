// Renewals and TTL queries, which only the leader can serve and which do not go through the log. A
// follower forwards them through a LeaseQueue, however slow its own disk is. No thread waits.
//
// The leader responds after a linearizable read: it has then applied all that was committed before
// the request arrived, and no successor had been elected by that time.
//
// Thread-safe. `done` runs on any thread, perhaps the caller's.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "base/executor.h"
#include "cluster/membership.h"
#include "lease/lessor.h"
#include "member/lease_queue.h"
#include "member/options.h"
#include "member/peer_client.h"
#include "member/raft_inbox.h"
#include "member/status.h"

namespace member {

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
  explicit LeaseService(const Parts& parts);

  // The lease's TTL, or 0 if it is gone.
  void Renew(int64_t id, CancelFlag cancelled, ResultCallback<int64_t> done);
  // Empty if the lease is gone.
  void TimeToLive(int64_t id, bool keys, CancelFlag cancelled,
                  ResultCallback<std::optional<LeaseTtl>> done);

  // The same without forwarding: an error unless this member leads.
  void RenewHere(int64_t id, ResultCallback<int64_t> done, ReadKind kind = ReadKind::kAsLeader);
  void RenewAllHere(std::vector<int64_t> ids,
                    ResultCallback<std::vector<absl::StatusOr<int64_t>>> done);
  void TimeToLiveHere(int64_t id, bool keys, ResultCallback<std::optional<LeaseTtl>> done);

  // When the oldest request to the leader was sent that has no response; Duration::max() if none.
  base::Duration OldestCall() const;
  // Ends the calls that wait for the leader. Once `retries` has stopped.
  void FailAll();

 private:
  base::Duration Deadline() const;
  LeaseQueue::Leader CurrentLeader() const;
  void SendRenewals(uint64_t leader, const std::vector<LeaseQueue::Query>& queries,
                    ResultCallback<LeaseQueue::Results> done);
  void SendTimeToLive(uint64_t leader, LeaseQueue::Query query,
                      ResultCallback<LeaseQueue::Results> done);
  void Confirm(ReadKind kind, StatusCallback done);
  // These require a confirmed leader, and the first two a held lease.
  void RenewHeld(int64_t id, bool cleared, ResultCallback<int64_t> done);
  void ClearCheckpoint(int64_t id, ResultCallback<int64_t> done);
  void ReadTimeToLive(int64_t id, bool keys, ResultCallback<std::optional<LeaseTtl>> done);

  const Parts parts_;
  LeaseQueue renewals_;
  LeaseQueue ttl_queries_;
};

}  // namespace member
