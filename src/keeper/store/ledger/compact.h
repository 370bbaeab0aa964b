// Keeps the catalog and the logs as small as what the stores keep: writes checkpoints, and deletes
// the chunks that two of them cover. Blocking; one thread.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "ledger/load.h"
#include "vault/signing.h"

namespace ledger {

struct Compaction {
  base::Clock& clock;
  const std::vector<ReadableStore>& stores;  // all of the cluster
  const std::vector<ReadableStore>&
      pruning;  // the same in the same order, with the right to delete
  NextDeadline deadline;
};

// Whether enough was read after the checkpoint that a new one pays.
bool CheckpointIsDue(const Catalog& known);
// Whether enough logs are to be retired: those of writers that were silent for an hour, and of whom
// nothing else is left. That takes two checkpoints. None is retired where a store keeps versions,
// because there a deleted head shows that somebody deleted backups.
bool RetirementIsDue(const Compaction& compaction, const Catalog& known);

// Writes a checkpoint into every store, reads it back and returns its name, which the caller notes
// with Announcement. It leaves out pruned objects that no store lists, and has blocks in the place
// of segments whose roll-ups and indexes were read back. `known` was loaded without mark_missing.
// FailedPrecondition while it has findings or lacks a store; PermissionDenied where a store lets
// nothing be deleted.
absl::StatusOr<std::string> WriteCheckpoint(const Compaction& compaction, Catalog known,
                                            const std::string& writer,
                                            const vault::SigningKey& key);
Fact Announcement(const std::string& checkpoint);

// The last record of a log that may go, in the stores and the state directory; 0: none may.
uint64_t CollectableSeq(const Catalog& known, const Place& log);

// Deletes older checkpoints, retired logs, and the chunks of these writers that may go, after both
// checkpoints were read back from that store. Returns how many objects. Errors as of
// WriteCheckpoint.
absl::StatusOr<uint64_t> Collect(const Compaction& compaction, const Catalog& known,
                                 const std::set<std::string>& writers);

}  // namespace ledger
