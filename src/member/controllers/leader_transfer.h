// Hands the leadership to another voter, and reports how that went.
#pragma once

#include <cstdint>
#include <set>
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
  // The same, to the reachable voter with the longest log; of equals, the one connected longest.
  // If that one does not take over, the next best is tried.
  void MoveToBestVoter(StatusCallback done, std::set<uint64_t> tried = {});
  // After the raft loop has stopped: ends the transfers with "server stopped".
  void FailAll() { transfers_.clear(); }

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
