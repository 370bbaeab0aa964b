#include "pods/waiting.h"

#include <atomic>
#include <memory>
#include <utility>

#include "base/log.h"
#include "base/status.h"

namespace pods {

void WaitLog::Say(std::string_view reason) {
  constexpr base::Duration kQuietTime = std::chrono::seconds(2);
  constexpr base::Duration kReminderInterval = std::chrono::seconds(30);
  const base::Duration now = clock_.Monotonic();
  if (!since_.has_value()) {
    since_ = now;
    logged_.clear();
  }
  if (now - *since_ < kQuietTime || (reason == logged_ && now - logged_at_ < kReminderInterval))
    return;
  LOG_WARN("this pod waits", {"reason", reason});
  logged_ = reason;
  logged_at_ = now;
}

absl::Status AwaitCall(Release& release, absl::FunctionRef<void(member::StatusCallback)> begin) {
  struct Outcome {
    absl::Status status;
    std::atomic<bool> is_set{false};
  };
  const auto outcome = std::make_shared<Outcome>();
  begin([outcome](const absl::Status& status) {
    outcome->status = status;
    outcome->is_set = true;
  });
  while (!outcome->is_set) RETURN_IF_ERROR(release.Pause(std::chrono::milliseconds(10)));
  return outcome->status;
}

absl::Status AwaitProposal(Release& release, absl::FunctionRef<void(member::ProposalPtr)> begin) {
  return AwaitCall(release, [begin](member::StatusCallback done) {
    begin(std::make_unique<member::CallbackProposal>(
        [report = std::move(done)](const member::ApplyResult& result) mutable {
          report(result.status);
        }));
  });
}

}  // namespace pods
