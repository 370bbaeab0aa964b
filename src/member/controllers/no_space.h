// Raises this member's NOSPACE alarm when it is over its quota and, if configured, lifts it again.
#pragma once

#include "member/controllers/controller.h"

namespace member {

class NoSpaceAlarm final : public Controller {
 public:
  explicit NoSpaceAlarm(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;
  // `done` is called once an alarm is up. Any thread.
  void Raise(StatusCallback done);

 private:
  void LiftIfThereIsRoom();

  const ControllerContext& context_;
  base::Duration next_lift_check_ = base::Duration::min();
};

}  // namespace member
