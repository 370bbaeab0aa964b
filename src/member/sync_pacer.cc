#include "member/sync_pacer.h"

#include <algorithm>
#include <utility>

namespace member {
namespace {

constexpr base::Duration kPacerWindow = std::chrono::milliseconds(200);
constexpr base::Duration kStalledSync = std::chrono::milliseconds(10);
constexpr base::Duration kSyncGapMax = std::chrono::milliseconds(20);
// If syncs stall nearly as much under the gap for so long, there is another cause.
constexpr base::Duration kPacerTrial = std::chrono::seconds(1);
constexpr base::Duration kPacerRest = std::chrono::minutes(1);

}  // namespace

void SyncPacer::OnSync(base::Duration begun, base::Duration ended, uint64_t entries) {
  last_begun_ = begun;
  ++window_.syncs;
  window_.entries += entries;
  const bool stalled = ended - begun >= kStalledSync;
  if (stalled) window_.stalled += ended - begun;
  if (!std::exchange(last_stalled_, stalled) && stalled) ++window_.stalls;
  if (ended - window_.begun < kPacerWindow) return;
  Adapt(ended);
  window_ = {.begun = ended};
}

void SyncPacer::Adapt(base::Duration now) {
  const base::Duration length = now - window_.begun;
  const bool shares_syncs = 4 * window_.entries >= 5 * static_cast<uint64_t>(window_.syncs);
  if (gap_ == base::Duration::zero()) {
    const bool is_rationed =
        window_.stalls >= 2 && window_.syncs >= 5 * window_.stalls && window_.stalled >= length / 4;
    if (!is_rationed || !shares_syncs || now < resting_until_) return;
    gap_ = first_gap_ = std::min(length / window_.syncs * 9 / 8, kSyncGapMax);
    first_stall_per_sync_ = window_.stalled / window_.syncs;
    trial_ = {.begun = now};
    return;
  }

  const bool has_stalled = window_.stalled >= length / 8;
  gap_ = has_stalled ? std::min({gap_ * 5 / 4, 2 * first_gap_, kSyncGapMax}) : gap_ * 15 / 16;
  trial_.syncs += window_.syncs;
  trial_.stalled += window_.stalled;
  if (now - trial_.begun >= kPacerTrial) {
    if (trial_.stalled / trial_.syncs > first_stall_per_sync_ / 2)
      resting_until_ = now + kPacerRest;
    trial_ = {.begun = now};
  }
  if (now < resting_until_ || !shares_syncs || gap_ < first_gap_ / 2) gap_ = {};
}

}  // namespace member
