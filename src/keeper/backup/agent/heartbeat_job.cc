#include "agent/heartbeat_job.h"

#include <memory>

#include "agent/verdict.h"

namespace agent {
namespace {

// The first one after a start or a step of the clock may come before the archive has seen anything
// by the clock as it is now.
constexpr base::Duration kSecondHeartbeatAfter = std::chrono::seconds(15);

}  // namespace

base::Duration HeartbeatJob::Step() {
  const base::Clock& clock = context_.env.clock;
  clock_watch_.Look();
  tracker_.SetClock(clock_watch_.state());
  const std::shared_ptr<ActiveTimeline> timeline = tracker_.current();
  // Other keepers join a new timeline once a store shows it.
  const bool first = timeline_ != timeline->id() || clock_watch_.steps() != clock_steps_;
  // The stores last heard of an idle cluster up to a minute ago. Until the next segment, that would
  // look like a minute of writes that are not backed up.
  const bool writes_resumed = timeline->TakeHeadWanted();
  if (!first && !writes_resumed && clock.Monotonic() < due_) return kPollEvery;

  timeline_ = timeline->id();
  clock_steps_ = clock_watch_.steps();
  timeline->writer()->depot->SignHeads();
  due_ = clock.Monotonic() + (first ? kSecondHeartbeatAfter : kHeartbeatEvery);
  tracker_.Save();
  return kPollEvery;
}

}  // namespace agent
