// Raises this member's NOSPACE alarm when it is over its quota and, if configured, lifts it again.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>

#include "member/controllers/controller.h"

namespace member {

class NoSpaceAlarm final : public Controller {
 public:
  explicit NoSpaceAlarm(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;
  // `done` is called once an alarm is up, or at once if a running compaction may still make room.
  // Any thread.
  void Raise(StatusCallback done);

 private:
  bool MayFreePages() const;
  void JudgeOnceCaughtUp();
  void LiftIfThereIsRoom(base::Duration now);

  const ControllerContext& context_;
  std::atomic<bool> suspects_no_space_{false};  // a write found no room, which may have passed
  bool judging_ = false;
  base::Duration next_lift_check_ = base::Duration::min();
  // Of the members with an alarm that this leader does not reach.
  std::map<uint64_t, base::Duration> unreachable_since_;
};

}  // namespace member
