#include "sim/world.h"

#include <algorithm>

namespace sim {

void World::After(Duration delay, absl::AnyInvocable<void()> event) {
  events_.emplace(now_ + delay, std::move(event));
}

void World::RunFor(Duration duration) {
  const Duration end = now_ + duration;
  while (!failed()) {
    Actor* next = nullptr;
    Duration due = kNever;
    for (Actor* actor : actors_) {
      if (const Duration at = actor->Due(); at < due) {
        due = at;
        next = actor;
      }
    }
    if (!events_.empty() && events_.begin()->first < due) {
      due = events_.begin()->first;
      next = nullptr;
    }
    if (due > end) break;

    now_ = std::max(now_, due);
    if (next != nullptr) {
      next->Run();
    } else {
      events_.extract(events_.begin()).mapped()();
    }
  }
  now_ = std::max(now_, end);
}

bool World::RunUntil(const std::function<bool()>& holds, Duration timeout) {
  for (const Duration end = now_ + timeout; !failed() && now_ < end; RunFor(milliseconds(20))) {
    if (holds()) return true;
  }
  return false;
}

Duration World::Between(Duration low, Duration high) {
  return low +
         Duration(static_cast<int64_t>(Below(static_cast<uint64_t>((high - low).count()) + 1)));
}

void World::Mix(uint64_t value) {
  digest_ = (digest_ ^ value) * 0x9E3779B97F4A7C15ULL;
  digest_ ^= digest_ >> 29;
}

std::string World::Stamped(const std::string& text) const {
  return fmt::format("[{:.4f} s] {}", std::chrono::duration<double>(now_).count(), text);
}

MachineClock::MachineClock(World& world)
    : world_(world),
      origin_(world.Between(seconds(1), seconds(100'000))),
      per_mille_(990 + static_cast<int64_t>(world.Below(21))) {}

Duration MachineClock::When(Duration local) const {
  if (local == kNever) return kNever;
  if (local <= Monotonic()) return world_.now();
  return (local - origin_) * 1000 / per_mille_ + Duration(2);
}

}  // namespace sim
