// Proposes the compactions of --auto-compaction-retention. Followers take samples too, so that a
// new leader has them.
#pragma once

#include "member/auto_compact.h"
#include "member/controllers/controller.h"

namespace member {

class Compactor final : public Controller {
 public:
  explicit Compactor(const ControllerContext& context);

  void Tick(base::Duration now) override;

 private:
  const ControllerContext& context_;
  AutoCompactor schedule_;
};

}  // namespace member
