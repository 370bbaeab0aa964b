// Pauses snapshots while their source member is overloaded (capture/source_health.h), and counts
// the pauses. Report() from any thread; the rest from the one that takes the snapshot.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "absl/status/status.h"
#include "agent/context.h"
#include "agent/results.h"
#include "base/mutex.h"
#include "capture/source_health.h"

namespace agent {

class SourceThrottle {
 public:
  explicit SourceThrottle(const Context& context) : context_(context) {}

  // Between two pieces of a download from `endpoint`. Errors: SourceWatch::AtPiece's.
  absl::Status AtPiece(const std::string& endpoint, const std::function<bool()>& urgent);
  bool short_of_space() const { return watch_ != nullptr && watch_->short_of_space(); }
  // The download has ended. Returns how the member fared, for the snapshot's record.
  std::string End();

  void Report(AgentState* out) const;

 private:
  void Begin(const std::string& endpoint, const std::function<bool()>& urgent);
  void OnPause(bool paused, const std::string& why);

  const Context& context_;
  std::string endpoint_;
  std::unique_ptr<capture::SourceWatch> watch_;    // of the download that is under way
  std::map<std::string, capture::Vitals> vitals_;  // by endpoint, after its last snapshot
  std::set<std::string> unwatched_;                // whose missing metrics were logged

  mutable base::Mutex mutex_;
  bool paused_ ABSL_GUARDED_BY(mutex_) = false;
  uint64_t pauses_ ABSL_GUARDED_BY(mutex_) = 0;
  base::Duration paused_for_ ABSL_GUARDED_BY(mutex_){0};
};

}  // namespace agent
