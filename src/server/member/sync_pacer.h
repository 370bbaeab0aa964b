// Spaces out the WAL's syncs on a disk that allows so many writes in each slice of time. Unpaced,
// the syncs use up a slice at its beginning, and every write then waits for the next one.
// Not thread-safe. See docs/decisions/0100-syncs-are-paced-on-a-rationed-disk.md.
#pragma once

#include <cstdint>

#include "base/clock.h"

namespace member {

class SyncPacer {
 public:
  void OnSync(base::Duration begun, base::Duration ended, uint64_t entries, uint64_t bytes);
  // When the next sync may begin.
  base::Duration next() const { return last_begun_ + gap_; }
  // Zero while syncs are not paced.
  base::Duration gap() const { return gap_; }

 private:
  struct Window {
    base::Duration begun{};
    int64_t syncs = 0;
    uint64_t entries = 0;
    uint64_t bytes = 0;
    int64_t stalls = 0;  // after a quick sync
    base::Duration stalled{};
  };
  void Adapt(base::Duration now);

  Window window_;
  base::Duration last_begun_{};
  bool last_stalled_ = false;
  base::Duration gap_{};
  base::Duration first_gap_{};
  base::Duration first_stall_per_sync_{};
  int failed_trials_ = 0;
  Window trial_;  // several windows under the gap
  base::Duration resting_until_ = base::Duration::min();
};

}  // namespace member
