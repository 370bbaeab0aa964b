// Notes which peers ask this process for a raft stream; see PeerCall. Thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/mutex.h"
#include "net/http.h"
#include "replace/others.h"

namespace replace {

class Callers {
 public:
  // `clock` outlives this.
  explicit Callers(const base::Clock& clock) : clock_(clock) {}

  // For each request on the peer port. Does not respond.
  void Note(const net::HttpExchange& exchange);
  // The last call of each peer, if it was within three seconds.
  std::vector<PeerCall> Recent() const;

 private:
  const base::Clock& clock_;
  mutable base::Mutex mutex_;
  // By the caller's id, with the monotonic time.
  std::map<uint64_t, std::pair<PeerCall, base::Duration>> calls_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace replace
