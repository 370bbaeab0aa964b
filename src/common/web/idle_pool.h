// The connections that all clients of a process keep between requests. A request of any client
// closes those that have expired, so a client that is rarely used keeps none. Thread-safe.
#pragma once

#include <algorithm>
#include <list>
#include <utility>

#include "base/clock.h"
#include "base/mutex.h"

namespace web {

// A default `Handle` stands for none.
template <typename Handle>
class IdlePool {
 public:
  static constexpr base::Duration kIdleMax = std::chrono::seconds(30);
  static constexpr int kPerOwnerMax = 16;

  // The one that was used last, so that those of a burst expire.
  Handle Take(const void* owner) {
    const base::MutexLock lock(mutex_);
    const auto found = std::ranges::find(idle_, owner, &Entry::owner);
    if (found == idle_.end()) return Handle();
    Handle handle = std::move(found->handle);
    idle_.erase(found);
    return handle;
  }

  void Put(const void* owner, Handle handle, base::Duration now) {
    CloseIf([&](const Entry& entry) { return now - entry.since > kIdleMax; });
    const base::MutexLock lock(mutex_);
    if (std::ranges::count(idle_, owner, &Entry::owner) < kPerOwnerMax)
      idle_.push_front({owner, std::move(handle), now});
  }

  void CloseAllOf(const void* owner) {
    CloseIf([&](const Entry& entry) { return entry.owner == owner; });
  }

 private:
  struct Entry {
    const void* owner;
    Handle handle;
    base::Duration since;
  };

  void CloseIf(const auto& matches) {
    std::list<Entry> closing;  // outlives the lock, since closing writes to the network
    const base::MutexLock lock(mutex_);
    for (auto next = idle_.begin(); next != idle_.end();) {
      const auto entry = next++;
      if (matches(*entry)) closing.splice(closing.end(), idle_, entry);
    }
  }

  base::Mutex mutex_;
  std::list<Entry> idle_ ABSL_GUARDED_BY(mutex_);  // newest first
};

}  // namespace web
