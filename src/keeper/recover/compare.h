// Whether members hold the same data. A member can serve linearizable reads and still be wrong: a
// wiped first member of etcd may rejoin under its old id. Pure functions, thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

namespace recover {

// A member's data at a revision that the cluster has committed.
struct Digest {
  bool lacks_revision = false;  // even after a linearizable read; the rest is then unknown
  int64_t compact_revision = 0;
  uint32_t hash = 0;
};

enum class Agreement {
  kUndisputed,  // a majority has the same, or nobody is known to differ
  kOutvoted,    // a majority has other data
  kDisputed,    // somebody has other data, and neither has a majority
};

// One for each digest. A member without one, or at another compaction, says nothing of the others.
std::vector<Agreement> CompareDigests(const std::vector<std::optional<Digest>>& digests,
                                      size_t voters);

}  // namespace recover
