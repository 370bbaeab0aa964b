// A controller is one duty of a member besides replicating and applying: it looks at the member's
// state each tick, and makes proposals or calls to peers. Controllers run on the raft loop, on
// followers too, and must not block.
#pragma once

#include <cstdint>
#include <functional>
#include <utility>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "member/apply/state_machine.h"
#include "member/observer.h"
#include "member/options.h"
#include "member/peer_client.h"
#include "member/proposal.h"
#include "member/raft_inbox.h"
#include "member/request.h"
#include "member/snapshotter.h"
#include "member/status.h"
#include "peer/transport.h"
#include "raft/raw_node.h"

namespace google::protobuf {
class MessageLite;
}

namespace member {

// What controllers may use. All of it outlives them.
struct ControllerContext {
  const MemberOptions& options;
  uint64_t id = 0;
  uint64_t cluster_id = 0;
  const MemberStatus& status;
  StateMachine& state;  // only its thread-safe parts
  mvcc::Backend& backend;
  raft::RawNode& node;  // on the raft loop only
  RaftInbox& raft;
  Snapshotter& snapshotter;
  peer::Transport& transport;
  PeerClient& peers;
  MemberObserver& observer;
  // When the oldest call began that needs the leader and has no result; Duration::max() if none.
  std::function<base::Duration()> oldest_call;

  base::Duration Now() const { return options.clock->Monotonic(); }

  // Proposes `request`. `done`, if given, gets the outcome on the raft loop.
  void Propose(RequestKind kind, const google::protobuf::MessageLite& request,
               StatusCallback done = nullptr) const;

  // Wraps `done` for a PeerClient call, so that it runs on the raft loop.
  template <typename T>
  ResultCallback<T> OnRaftLoop(ResultCallback<T> done) const {
    return [&inbox = raft, reply = std::move(done)](absl::StatusOr<T> result) mutable {
      inbox.Post(
          [run = std::move(reply), value = std::move(result)]() mutable { run(std::move(value)); });
    };
  }
};

class Controller {
 public:
  virtual ~Controller() = default;
  virtual void Tick(base::Duration now) = 0;
};

}  // namespace member
