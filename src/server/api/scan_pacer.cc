#include "api/scan_pacer.h"

#include <algorithm>
#include <utility>

#include "base/cpu_time.h"
#include "base/page_cache.h"
#include "mvcc/store.h"

namespace api {
namespace {

constexpr uint64_t kUncachedTurnBytesMax = 256 << 10;
constexpr int kTimePerCpuTime = 4;
// A turn that sorts or counts all keys can take seconds.
constexpr base::Duration kScanPauseMax = std::chrono::milliseconds(100);
constexpr base::Duration kBusyAfterWrite = std::chrono::seconds(1);

}  // namespace

base::Duration ScanPauses::After(Turn turn, int64_t revision, base::Duration now) {
  if (std::exchange(revision_, revision) != revision) busy_until_ = now + kBusyAfterWrite;
  if (now >= busy_until_) return base::Duration::zero();
  return std::clamp(kTimePerCpuTime * turn.cpu - turn.took, base::Duration::zero(), kScanPauseMax);
}

ScanPacer::ScanPacer(const Context& context)
    : context_(context),
      uncached_(base::ExceedsCache(context.member.backend().sizes().file_bytes)),
      pauses_(context.member.store().current_revision()) {}

uint64_t ScanPacer::TurnBytes(uint64_t usual) const {
  return uncached_ ? std::min(usual, kUncachedTurnBytesMax) : usual;
}

void ScanPacer::RunTurn(absl::FunctionRef<void()> read) {
  if (!uncached_) return read();
  const base::Duration begun = context_.clock.Monotonic();
  const base::Duration cpu_before = base::ThreadCpuTime();
  read();
  last_ = {.took = context_.clock.Monotonic() - begun, .cpu = base::ThreadCpuTime() - cpu_before};
}

void ScanPacer::AfterPause(net::Loop& loop, net::Task next) {
  const base::Duration pause =
      pauses_.After(last_, context_.member.store().current_revision(), loop.Now());
  if (pause == base::Duration::zero()) return next();
  loop.RunAfter(pause, std::move(next));
}

}  // namespace api
