// Connects src/replace to one start of the server's member. The main thread, unless said.
#pragma once

#include <memory>
#include <optional>

#include "absl/status/statusor.h"
#include "base/metrics.h"
#include "base/mutex.h"
#include "config.h"
#include "member/member.h"
#include "net/http_client.h"
#include "pods/pod.h"
#include "replace/callers.h"
#include "replace/replace.h"

namespace engram {

class SelfReplacement {
 public:
  // Requires that SetUpTls has filled in `config`. `interrupt` and `pod` outlive this; `pod` is
  // null outside a StatefulSet.
  SelfReplacement(const Config& config, const net::Interrupt& interrupt, pods::Pod* pod);

  replace::Callers& callers() { return callers_; }

  // Before the member starts; see replace::PrepareStart.
  absl::StatusOr<replace::StartKind> Prepare(std::optional<replace::Cause> found,
                                             std::optional<base::Duration> patience,
                                             member::MemberOptions* options);
  // Before it serves clients; see replace::FinishStart.
  absl::Status Finish(member::Member& member);
  // While it serves. Returns the loss, or OK after an interrupt.
  absl::Status AwaitLoss(member::Member& member);

  // Any thread. Whether this takes the event for a loss, so that the process need not end. A member
  // that is removed while it serves has lost nothing.
  bool TakesFatal(const absl::Status& error);
  bool TakesRemoval();
  absl::Status loss() const;

 private:
  const net::Interrupt& interrupt_;
  pods::Pod* const pod_;
  replace::Callers callers_{base::SystemClock()};
  const std::unique_ptr<replace::Others> others_;
  bool founded_ = false;
  net::Interrupt lost_;  // set by TakesFatal
  mutable base::Mutex mutex_;
  absl::Status loss_ ABSL_GUARDED_BY(mutex_);
  bool serving_ ABSL_GUARDED_BY(mutex_) = false;
};

// Exports what the journal records.
void ExportReplacements(const member::MemberOptions& options, base::Metrics& metrics);

}  // namespace engram
