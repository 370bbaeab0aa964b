// Publishes the member's name and client URLs through the log. Once that entry is applied, so is
// every earlier one, and the member is ready to serve.
#pragma once

#include <atomic>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "member/controllers/controller.h"

namespace member {

class Publisher final : public Controller {
 public:
  explicit Publisher(const ControllerContext& context) : context_(context) {}

  void Tick(base::Duration now) override;
  // Does not wait for the outcome of the last attempt. Publishing twice does no harm.
  void RetrySoon() { next_attempt_ = base::Duration::min(); }
  // Calls `done` once the member is ready.
  void WhenReady(absl::AnyInvocable<void()> done);
  // Any thread.
  bool ready() const { return ready_.load(std::memory_order_acquire); }

 private:
  void Publish(base::Duration now);
  void OnOutcome(const absl::Status& outcome);
  void PromoteSelf(base::Duration now);
  void MarkReadyIfDue();
  void WarnIfMoved(base::Duration now);

  const ControllerContext& context_;
  base::Duration next_attempt_ = base::Duration::min();
  base::Duration next_warning_ = context_.Now() + context_.options.request_timeout();
  bool published_ = false;
  std::atomic<bool> ready_{false};
  std::vector<absl::AnyInvocable<void()>> waiting_;
};

}  // namespace member
