// How a pod waits: it says for what, and decides again. One thread for each object.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "base/clock.h"
#include "member/proposal.h"
#include "member/waiters.h"
#include "pods/release.h"

namespace pods {

class WaitLog {
 public:
  explicit WaitLog(const base::Clock& clock) : clock_(clock) {}

  // Logs a wait once it has lasted a moment, when its reason changes, and every half minute.
  void Say(std::string_view reason);
  void OnProgress() { since_.reset(); }

 private:
  const base::Clock& clock_;
  std::optional<base::Duration> since_;
  std::string logged_;
  base::Duration logged_at_{};
};

// Returns the outcome of what `begin` hands to a member, which always reports one.
absl::Status AwaitCall(Release& release, absl::FunctionRef<void(member::StatusCallback)> begin);
absl::Status AwaitProposal(Release& release, absl::FunctionRef<void(member::ProposalPtr)> begin);

}  // namespace pods
