// Up to which time a store can restore the cluster: what waits in the spool does not count. Times
// are of one clock, whichever. Not thread-safe.
#pragma once

#include <algorithm>
#include <deque>
#include <optional>
#include <string>
#include <utility>

#include "absl/functional/function_ref.h"
#include "base/clock.h"

namespace agent {

class StoredCoverage {
 public:
  // An object went into the spool.
  void Submitted(std::string name) { waiting_.push_back({std::move(name), std::nullopt}); }
  // What was submitted so far holds every change up to `time`.
  void Captured(base::Duration time) {
    std::optional<base::Duration>& until = waiting_.empty() ? captured_ : waiting_.back().covers;
    until = std::max(until, std::optional(time));
  }
  // Call it only while a store is up. An object counts once all before it do.
  void Settle(absl::FunctionRef<bool(const std::string& name)> stored) {
    covered_ = std::max(covered_, captured_);
    for (; !waiting_.empty() && stored(waiting_.front().name); waiting_.pop_front()) {
      covered_ = std::max(covered_, waiting_.front().covers);
    }
  }

  // As of the last Settle; none: nothing is stored.
  std::optional<base::Duration> covered() const { return covered_; }

 private:
  struct Waiting {
    std::string name;
    std::optional<base::Duration> covers;
  };
  std::deque<Waiting> waiting_;             // no longer than the spool
  std::optional<base::Duration> captured_;  // while nothing waited
  std::optional<base::Duration> covered_;
};

}  // namespace agent
