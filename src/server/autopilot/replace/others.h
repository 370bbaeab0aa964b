// The rest of the cluster, as a member that replaces itself sees it. Calls block for a few seconds
// at most. One thread.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "member/peer_responses.h"

namespace replace {

// What a peer port says. It needs no quorum, so it may be stale.
struct PeerView {
  std::string url;
  member::RemoteCluster cluster;
};

// A peer's request for the stream of member `to`. A peer makes it ten times a second while it has
// no such stream, so it shows that the peer does not hear from `to`, and that the peer URL of `to`
// leads here.
struct PeerCall {
  uint64_t from = 0;
  uint64_t to = 0;
  uint64_t cluster_id = 0;
  std::vector<std::string> urls;  // the caller's
};

// What a client port says after a linearizable read.
struct Quorum {
  std::string client_url;
  member::RemoteCluster cluster;
  uint64_t db_bytes = 0;
  std::set<uint64_t> corrupt;  // the members with that alarm; 0 if an alarm names none
  uint64_t commit_index = 0;
  uint64_t term = 0;
  std::set<uint64_t> future_voters;  // the learners that have a promotion lease
  bool disputed = false;             // the member at client_url reports that
};

// A lease without keys has this id while learner `member_id` replaces a voter. Unlike the journal,
// it survives another loss of that member's disk.
constexpr int64_t PromotionLeaseOf(uint64_t member_id) {
  return static_cast<int64_t>(~member_id >> 1);
}

class Others {
 public:
  virtual ~Others() = default;

  // The views of those that respond.
  virtual std::vector<PeerView> Views(const std::set<std::string>& peer_urls) = 0;
  // The same, of those that respond at once, if any does.
  virtual std::vector<PeerView> PromptViews(const std::set<std::string>& peer_urls) {
    return Views(peer_urls);
  }
  virtual std::vector<PeerCall> RecentCalls() = 0;

  // These fail with PermissionDenied if auth is enabled and this member has no root credentials.
  virtual absl::StatusOr<Quorum> AskQuorum(const std::string& client_url) = 0;
  virtual absl::StatusOr<uint64_t> MemberIdAt(const std::string& client_url) = 0;
  // FailedPrecondition and PermissionDenied mean that nothing was changed. After other errors the
  // member may have been removed.
  virtual absl::Status Remove(const std::string& client_url, uint64_t id) = 0;
  virtual absl::StatusOr<uint64_t> AddLearner(const std::string& client_url,
                                              const std::vector<std::string>& peer_urls) = 0;
  virtual absl::Status Promote(const std::string& client_url, uint64_t id) = 0;
  // These succeed if there is nothing to change.
  virtual absl::Status GrantLease(const std::string& client_url, int64_t lease,
                                  base::Duration ttl) = 0;
  virtual absl::Status RevokeLease(const std::string& client_url, int64_t lease) = 0;
  virtual absl::Status DisarmCorrupt(const std::string& client_url, uint64_t id) = 0;

  // Cancelled if the process is to end.
  virtual absl::Status Pause(base::Duration duration) = 0;
};

}  // namespace replace
