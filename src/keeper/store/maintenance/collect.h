// Removes the log records that checkpoints have replaced. Blocking; any thread.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "ledger/compact.h"
#include "repository/repository.h"

namespace maintenance {

// In the stores those of `writer` and of writers that are gone; in the state directory those of
// `writer`. A writer that lives may be an older program, which needs its chunks. Returns how many
// objects it deleted. Errors: those of ledger::Collect.
absl::StatusOr<uint64_t> CollectLogs(const repository::Repository& repository,
                                     const ledger::Compaction& compaction,
                                     const ledger::Catalog& known, const std::string& writer,
                                     const vault::SigningKey& key);

}  // namespace maintenance
