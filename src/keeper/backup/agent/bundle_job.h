// Takes bundles of the control plane's files: on schedule, on request, and when the files have a
// key that the last bundle lacks, are complete again, or have a changed setup. Thread-safe; one
// bundle at a time, Step() from one thread. Requires an attached tracker.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "absl/status/statusor.h"
#include "agent/context.h"
#include "agent/results.h"
#include "agent/timeline_tracker.h"
#include "base/mutex.h"
#include "bundle/digests.h"

namespace agent {

class BundleJob {
 public:
  // `encryptions` tells which keys the bundle's encryption configuration must have.
  BundleJob(const Context& context, TimelineTracker& tracker, TimelineWriters& writers,
            std::function<std::set<std::string>()> encryptions);

  // Takes one if it is due; cheap otherwise.
  void Step();
  // Takes the files as they are now, checks them and submits them to the spool. FailedPrecondition
  // when the configuration names none.
  absl::StatusOr<BundleResult> Take();

  // As the last bundle had it; empty: unknown.
  std::string kubernetes_version() const;
  void Report(AgentState* out) const;

 private:
  absl::StatusOr<BundleResult> TakeLocked();
  bool FilesHaveNews();
  bool HasChangeThatLasts(const bundle::Digests& setup, base::Duration now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Log(const absl::StatusOr<BundleResult>& result) const;

  const Context& context_;
  TimelineTracker& tracker_;
  TimelineWriters& writers_;
  const std::function<std::set<std::string>()> encryptions_;
  std::atomic<base::Duration> due_{base::Duration(0)};  // by the steady clock
  // Of the thread that calls Step().
  base::Duration look_at_{0};
  std::set<std::string> looked_for_;
  bundle::Digests seen_setup_;
  std::map<std::string, base::Duration> seen_since_;  // by path, for the digests in `seen_setup_`

  base::Mutex taking_mutex_;  // held while one is taken
  mutable base::Mutex mutex_;
  std::optional<catalog::Object> last_ ABSL_GUARDED_BY(mutex_);
  bundle::Digests last_setup_ ABSL_GUARDED_BY(mutex_);
  std::optional<int64_t> certificate_expiry_days_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace agent
