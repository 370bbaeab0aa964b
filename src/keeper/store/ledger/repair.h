// Makes every store's copy of every log and checkpoint whole, so that each store is enough for a
// restore. The records stay the same ones, so a repair hides nothing: an object that was removed
// together with its record is reported as missing afterwards. Blocking; any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "base/clock.h"
#include "ledger/copies.h"
#include "ledger/load.h"
#include "ledger/log.h"

namespace ledger {

struct LogRepair {
  uint64_t written = 0;         // chunks, heads, checkpoints and ids
  std::vector<BadCopy> failed;  // a log by its folder
};

// The log in this host's state directory; null where it is another host's, or does not continue
// what the stores have.
using OwnLog = std::function<LogWriter*(const Place&)>;

// Brings the catalog's checkpoint and its parent to a store, from any other that has them intact,
// and reads them back. Returns how many it wrote. NotFound when no store has one of them.
absl::StatusOr<uint64_t> CopyCheckpoints(base::Clock& clock,
                                         const std::vector<ReadableStore>& stores,
                                         const Catalog& known, const ReadableStore& target);

// `known` is of a thorough load. Takes what a store lacks from the other stores, else from the own
// log. A damaged chunk is removed only when its records were read back from that store in other
// chunks. What no source has stays a finding and is no failure here.
LogRepair RepairLogs(base::Clock& clock, const std::vector<ReadableStore>& stores,
                     const Catalog& known, const OwnLog& own_log);

}  // namespace ledger
