// Hands the leadership to another voter: on request, and when another is fitter to lead.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "member/controllers/controller.h"
#include "member/fitness.h"
#include "member/pending_reply.h"

namespace member {

class LeaderTransfer final : public Controller {
 public:
  explicit LeaderTransfer(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;
  // `done` is called once `to` leads, or has not done so within an election timeout.
  void Move(uint64_t to, StatusCallback done);
  // The same, to the best of Successors(). If that one does not take over, the next best is tried.
  void MoveToBestVoter(StatusCallback done, std::set<uint64_t> tried = {});
  void OnFollowerFitness(raft::NodeId id, Fitness fitness);
  // The other voters that this leader is connected to.
  std::vector<Successor> Successors() const;
  // After the raft loop has stopped: ends the transfers with "server stopped".
  void FailAll() { transfers_.clear(); }

 private:
  struct Transfer {
    uint64_t to = 0;
    base::Duration deadline{};
    PendingReply<StatusCallback> reply;
  };

  struct Report {
    Fitness fitness = Fitness::kFit;
    base::Duration at{};
  };

  void HandOverIfUnfit(base::Duration now);

  const ControllerContext& context_;
  std::vector<Transfer> transfers_;
  std::map<raft::NodeId, Report> reports_;       // the last of each follower
  std::optional<base::Duration> outdone_since_;  // ShouldHandOver has held since then
  std::optional<base::Duration> handed_over_;    // the last attempt because of that
  raft::NodeId last_successor_ = raft::kNoNode;  // of that attempt, if it failed
};

}  // namespace member
