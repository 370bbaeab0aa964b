// Replaces a leader whose process has ended without waiting for the election timeout. Followers
// forget it, which lets them grant pre-votes, and campaign in turn: the first may have the shorter
// log. A wrong suspicion deposes nobody, because a quorum must grant the pre-vote; so this needs
// pre-vote, and a quorum of Engram members. Consensus thread.
#pragma once

#include "base/clock.h"
#include "raft/raw_node.h"

namespace member {

struct FastFailoverOptions {
  raft::NodeId self = raft::kNoNode;
  base::Duration turn{};      // between the campaigns of two members
  base::Duration patience{};  // after that, raft's own timeout takes over
};

class FastFailover {
 public:
  FastFailover(raft::RawNode& node, FastFailoverOptions options) : node_(node), options_(options) {}

  // The connections to `id` broke, and its port refuses new ones.
  void OnPeerDown(raft::NodeId id, base::Duration now);
  // Does what is due.
  void Run(base::Duration now);
  // When Run has something to do; Duration::max() for never.
  base::Duration due() const { return due_; }

 private:
  raft::RawNode& node_;
  const FastFailoverOptions options_;
  base::Duration due_ = base::Duration::max();
  base::Duration give_up_{};
  base::Duration round_{};  // one turn for each voter that is left
  raft::Term term_ = 0;     // of the leader that is down
};

}  // namespace member
