// Hands the leadership to another voter, and reports how that went.
#pragma once

#include <cstdint>
#include <vector>

#include "member/controllers/controller.h"
#include "member/pending_reply.h"

namespace member {

class LeaderTransfer final : public Controller {
 public:
  explicit LeaderTransfer(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;
  // `done` is called once `to` leads, or has not done so within an election timeout.
  void Move(uint64_t to, StatusCallback done);
  // After the raft loop has stopped: ends the transfers with "server stopped".
  void FailAll() { transfers_.clear(); }
  // The other voter that has been reachable longest; kNoNode if there is none. Any thread.
  raft::NodeId LongestConnectedVoter() const;

 private:
  struct Transfer {
    uint64_t to = 0;
    base::Duration deadline{};
    PendingReply<StatusCallback> reply;
  };

  const ControllerContext& context_;
  std::vector<Transfer> transfers_;
};

}  // namespace member
