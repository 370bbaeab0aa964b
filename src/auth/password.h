// bcrypt, compatible with the hashes that etcd stores. A hash takes about 60 ms at the default
// cost, so these functions run on a PasswordPool only. Thread-safe.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <deque>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace auth {

inline constexpr int kBcryptCostMin = 4;
inline constexpr int kBcryptCostMax = 31;
// bcrypt ignores what follows.
inline constexpr size_t kPasswordBytesMax = 72;

// Whether HashPassword takes it. Cheap; any thread.
absl::Status ValidatePassword(std::string_view password);
// "$2a$<cost>$<salt><digest>", with a random salt.
absl::StatusOr<std::string> HashPassword(std::string_view password, int cost);
// False also if `hash` is no bcrypt hash.
bool PasswordMatches(std::string_view password, std::string_view hash);

// A few threads of their own and a bounded queue, so that a burst of logins leaves the other cores
// and threads to other requests. The threads start with the first task.
class PasswordPool {
 public:
  PasswordPool(size_t threads, size_t queue_bytes_max)
      : thread_count_(threads), queue_bytes_max_(queue_bytes_max) {}
  ~PasswordPool() { Stop(); }

  // `bytes` is the memory that the task keeps alive. False if the queue is full, or after Stop().
  bool Post(size_t bytes, absl::AnyInvocable<void()> task);
  // Waits for the running tasks and drops the queued ones. Idempotent.
  void Stop();

 private:
  void Main();

  const size_t thread_count_;
  const size_t queue_bytes_max_;
  std::mutex mutex_;  // guards the rest
  std::condition_variable wake_;
  std::deque<std::pair<size_t, absl::AnyInvocable<void()>>> queue_;
  size_t queue_bytes_ = 0;
  bool stopping_ = false;
  std::vector<std::thread> threads_;
};

}  // namespace auth
