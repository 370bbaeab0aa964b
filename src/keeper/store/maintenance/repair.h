// Restores what a store lacks from what is intact anywhere. Nothing here accepts a loss: what has
// no intact source stays a finding or a damaged copy. Blocking; one thread. The repository was
// opened `thorough`, and is reloaded.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "repository/fetch.h"
#include "repository/repository.h"

namespace maintenance {

struct Restored {
  uint64_t copied = 0;    // data objects
  uint64_t replaced = 0;  // of them: in the place of a damaged or missing copy
  uint64_t bytes = 0;
  uint64_t log_objects = 0;  // chunks, heads, copies of decisions, checkpoints, store ids
  uint64_t sidecars = 0;     // manifests and indexes
  std::vector<repository::BadCopy> failed;  // also stores that cannot be read
};
// Brings every object, log, manifest and index to every store. With `check` all that is there is
// read back; else only its presence is looked at. `scratch_dir` is private, and is removed.
absl::StatusOr<Restored> RestoreCopies(repository::Repository& repository, bool check,
                                       const std::string& scratch_dir);

// The manifests and indexes alone. An index that no store has is rebuilt from its roll-up, which
// takes an identity. Returns how many it wrote, and adds to `failed`.
absl::StatusOr<uint64_t> RestoreSidecars(const repository::Repository& repository, bool check,
                                         std::vector<repository::BadCopy>* failed);

// Writes a checkpoint, removes what it and its parent make redundant, and returns its name. Errors:
// those of ledger::WriteCheckpoint.
absl::StatusOr<std::string> CheckpointNow(repository::Repository& repository);
// The same, if a daemon would write one, and again for logs that are to be retired. For stores that
// have no daemon. The repository was opened without `mark_missing`.
absl::Status CheckpointIfDue(repository::Repository& repository);

}  // namespace maintenance
