// Whether members hold the same data. A member can serve linearizable reads and still be wrong: a
// wiped first member of etcd may rejoin under its old id. Pure functions, thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

namespace engine {

// A member's data at the newest revision that any member has reported. One that lacks it, even
// after a linearizable read, gives an earlier one.
struct Digest {
  int64_t revision = 0;
  int64_t compact_revision = 0;
  uint32_t hash = 0;
  bool disputed = false;  // by its own report: it may be a copy of another, so it has no vote
};

enum class Agreement {
  kUndisputed,  // a majority has the same, or somebody has and nobody is known to differ
  kOutvoted,    // a majority has other data
  kDisputed,    // somebody has other data, and neither has a majority
  kUnknown,     // it cannot be compared with anybody
};

// One for each digest. A member without one, or at another compaction, says nothing of the others.
std::vector<Agreement> CompareDigests(const std::vector<std::optional<Digest>>& digests,
                                      size_t voters);

}  // namespace engine
