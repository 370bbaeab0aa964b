// A mutex whose use clang checks at compile time: a field marked ABSL_GUARDED_BY can be touched
// only while its mutex is held. std::mutex lacks the attributes, and Debian's Abseil mutex is
// opaque to ThreadSanitizer. To wait for a condition, pass the Mutex to a
// std::condition_variable_any.
#pragma once

#include <mutex>

#include "absl/base/thread_annotations.h"

namespace base {

class ABSL_LOCKABLE Mutex {
 public:
  // The standard library requires these names.
  void lock() ABSL_EXCLUSIVE_LOCK_FUNCTION() { mutex_.lock(); }
  void unlock() ABSL_UNLOCK_FUNCTION() { mutex_.unlock(); }
  bool try_lock() ABSL_EXCLUSIVE_TRYLOCK_FUNCTION(true) { return mutex_.try_lock(); }

 private:
  std::mutex mutex_;
};

// Holds a mutex until the end of the scope.
class ABSL_SCOPED_LOCKABLE MutexLock {
 public:
  explicit MutexLock(Mutex& mutex) ABSL_EXCLUSIVE_LOCK_FUNCTION(mutex) : mutex_(mutex) {
    mutex_.lock();
  }
  // Takes over a mutex that try_lock() has acquired.
  MutexLock(Mutex& mutex, std::adopt_lock_t) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex) : mutex_(mutex) {}
  MutexLock(const MutexLock&) = delete;
  MutexLock& operator=(const MutexLock&) = delete;
  ~MutexLock() ABSL_UNLOCK_FUNCTION() { mutex_.unlock(); }

 private:
  Mutex& mutex_;
};

}  // namespace base
