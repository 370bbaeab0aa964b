// Spaces out the db's commits while small writes keep coming. The WAL has made them durable, and
// each commit costs two syncs and a path of pages. After a quiet time the first commits are not
// delayed, so a script that writes and then reads the file finds what it would with etcd.
// Not thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/clock.h"

namespace mvcc {

// A token bucket: kBurst commits, and one more in each period.
class CommitPacer {
 public:
  static constexpr int kBurst = 10;
  // A batch of this size is worth a commit at any time.
  static constexpr uint64_t kBatchBytes = 1 << 20;

  // A period of zero delays nothing.
  explicit CommitPacer(base::Duration period) : period_(period) {}

  // Takes a token, and returns when the commit may begin: at most one period after `now`.
  base::Duration Reserve(base::Duration now) {
    full_at_ = std::clamp(full_at_, now, now + kBurst * period_) + period_;
    return std::max(now, full_at_ - kBurst * period_);
  }

 private:
  const base::Duration period_;
  base::Duration full_at_{};
};

}  // namespace mvcc
