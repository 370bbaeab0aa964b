// What a member asks of the others before it starts in a cluster of several. Blocks for
// seconds; the starting thread. Source: reference raft-and-peers.md 4.6.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "member/options.h"
#include "peer/transport.h"

namespace member {

struct JoinedCluster {
  uint64_t member_id = 0;  // this member's, as the cluster knows it
  uint64_t cluster_id = 0;
  std::vector<cluster::Member> others;
};

// The cluster that the others of options.initial_cluster form, in which this member must have been
// added already. FailedPrecondition with etcd's text when they cannot be reached, name other
// members, or run versions that do not fit.
absl::StatusOr<JoinedCluster> JoinCluster(const MemberOptions& options, peer::Transport& transport);

// Whether `members` lists `id` with client URLs, which a member publishes once it has a log.
bool HasServed(const std::vector<cluster::Member>& members, uint64_t id);

// FailedPrecondition when the others know this new member as one that has served clients: its data
// were lost, and a start from nothing would break promises that it made.
absl::Status CheckNotBootstrapped(const MemberOptions& options, uint64_t member_id,
                                  peer::Transport& transport);

// FailedPrecondition when `self`, as the db records it, has other peer URLs than this process and
// is running there. Two processes with one id acknowledge each other's entries, and one of them
// ends.
absl::Status CheckNotRunningElsewhere(const MemberOptions& options, const cluster::Member& self,
                                      uint64_t cluster_id, peer::Transport& transport);

// For a restored member that has not run since. FailedPrecondition if one of `members` belongs to
// the same cluster and knows that it has run: that one was not restored with it.
absl::Status CheckNotRestoredAlone(const MemberOptions& options,
                                   const cluster::Membership::View& members, uint64_t member_id,
                                   uint64_t cluster_id, peer::Transport& transport);

}  // namespace member
