// Which endpoints are members of the cluster that is backed up. An equal cluster id proves nothing:
// a first member that is wiped and restarted on its old flags founds an empty cluster with the same
// cluster id and member id. Pure functions; any thread.
//
// `known` is the last known state of the cluster, read before the survey; it may be empty.
#pragma once

#include <string>
#include <vector>

#include "capture/cluster.h"
#include "capture/timeline.h"

namespace capture {

// What a member says of its history.
HistoryMark MarkOf(const MemberState& member);

size_t VoterCount(const std::vector<catalog::Member>& members);

// Whether `members` include a majority of the voters among `known`.
bool HasMajorityOf(const std::vector<catalog::Member>& known,
                   const std::vector<catalog::Member>& members);

// Whether the best of the members that responded has only its own word for being the cluster.
bool IsInDoubt(const HistoryMark& known, const std::vector<MemberState>& members);

// Whether the endpoints are known voters and all are down, so that the other voters have to be
// read.
bool NeedsStandIn(const HistoryMark& known, const std::vector<MemberState>& members);

// Whether the accepted history is gone, and the voters of the followed one have to be asked
// who the cluster is.
bool IsSuccessorInDoubt(const ExpectedHistory& expected, const std::vector<MemberState>& members);

bool UsesTls(const client::Options& options);

// A client URL of each known voter that has not responded and is not among the endpoints.
// `tls_only`: those without encryption are left out.
std::vector<std::string> UrlsOfOtherVoters(const HistoryMark& known,
                                           const std::vector<MemberState>& members, bool tls_only);

// In the view, `quorum` of each member that must not be read is a FailedPrecondition that says why:
// it belongs to another cluster than the best one does, or has a CORRUPT alarm while others have
// none. Members that are not `configured` are left out, unless they stand in for an endpoint.
ClusterView Identify(const HistoryMark& known, std::vector<MemberState> members);

}  // namespace capture
