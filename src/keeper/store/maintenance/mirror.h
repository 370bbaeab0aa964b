// A move must carry over all that a store has of a cluster, also what no log records, and needs no
// keeper's key. So this copies objects by their names, byte for byte, while keepers go on writing.
// Blocking; any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "repository/repository.h"
#include "stores/store.h"

namespace maintenance {

struct Mirrored {
  uint64_t objects = 0;
  uint64_t bytes = 0;
};

// Copies what `to` lacks, and the heads of logs that are older there. It deletes nothing, and may
// be repeated. `backups` need not be loaded; `on_progress` gets bytes, and may be empty.
absl::StatusOr<Mirrored> Mirror(const repository::Repository& backups, stores::Store& from,
                                stores::Store& to,
                                const std::function<void(uint64_t, uint64_t)>& on_progress);

// The backups, logs and kit records that both have, but with other bytes. Mirror leaves those as
// they are. It reads both copies of each that has one size.
absl::StatusOr<std::vector<std::string>> CopiesThatDiffer(const repository::Repository& backups,
                                                          stores::Store& from, stores::Store& to);

}  // namespace maintenance
