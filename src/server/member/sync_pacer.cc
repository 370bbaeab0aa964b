#include "member/sync_pacer.h"

#include <algorithm>
#include <utility>

namespace member {
namespace {

constexpr base::Duration kPacerWindow = std::chrono::milliseconds(200);
constexpr base::Duration kStalledSync = std::chrono::milliseconds(10);
constexpr base::Duration kSyncGapMax = std::chrono::milliseconds(20);
// Syncs of entries that are larger on average stall for their bytes, not their number.
constexpr uint64_t kPacedEntryBytesMax = 32 << 10;
// If syncs stall nearly as much under the gap in so many trials in a row, there is another cause.
constexpr int kFailedTrialsMax = 3;
constexpr base::Duration kPacerTrial = std::chrono::seconds(1);
constexpr base::Duration kPacerRest = std::chrono::minutes(1);

}  // namespace

void SyncPacer::OnSync(base::Duration begun, base::Duration ended, uint64_t entries,
                       uint64_t bytes) {
  last_begun_ = begun;
  ++window_.syncs;
  window_.entries += entries;
  window_.bytes += bytes;
  const bool stalled = ended - begun >= kStalledSync;
  if (stalled) window_.stalled += ended - begun;
  if (!std::exchange(last_stalled_, stalled) && stalled) ++window_.stalls;
  if (ended - window_.begun < kPacerWindow) return;
  Adapt(ended);
  window_ = {.begun = ended};
}

void SyncPacer::Adapt(base::Duration now) {
  const base::Duration length = now - window_.begun;
  const auto syncs = static_cast<uint64_t>(window_.syncs);
  const bool may_help =
      4 * window_.entries >= 5 * syncs && window_.bytes < kPacedEntryBytesMax * window_.entries;
  if (gap_ == base::Duration::zero()) {
    const bool is_rationed =
        window_.stalls >= 2 && window_.syncs >= 5 * window_.stalls && window_.stalled >= length / 4;
    if (!is_rationed || !may_help || now < resting_until_) return;
    gap_ = first_gap_ = std::min(length / window_.syncs * 9 / 8, kSyncGapMax);
    failed_trials_ = 0;
    first_stall_per_sync_ = window_.stalled / window_.syncs;
    trial_ = {.begun = now};
    return;
  }

  const bool has_stalled = window_.stalled >= length / 8;
  gap_ = has_stalled ? std::min({gap_ * 5 / 4, 2 * first_gap_, kSyncGapMax}) : gap_ * 31 / 32;
  trial_.syncs += window_.syncs;
  trial_.stalled += window_.stalled;
  if (now - trial_.begun >= kPacerTrial) {
    const bool helps = trial_.stalled / trial_.syncs <= first_stall_per_sync_ / 2;
    failed_trials_ = helps ? 0 : failed_trials_ + 1;
    if (failed_trials_ == kFailedTrialsMax) resting_until_ = now + kPacerRest;
    trial_ = {.begun = now};
  }
  if (now < resting_until_ || !may_help || gap_ < first_gap_ / 2) gap_ = {};
}

}  // namespace member
