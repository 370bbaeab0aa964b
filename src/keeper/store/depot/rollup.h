// Puts segments that are in the stores together into containers, which replace them. What is done
// is told by the log and the stores alone, so that a keeper that is killed anywhere goes on with
// its next pass: a container with a record is brought to every store and read back, and its parts
// go from a store only right after it, its manifest and its index were read back there once more.
// A container with neither record nor manifest is removed only if the state directory says that
// this keeper was about to make it.
//
// A pass uploads by itself, beside the spool: it never stands before a segment or a snapshot.
// Blocking; one thread, one at a time for a writer.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "base/clock.h"
#include "base/files.h"
#include "catalog/inventory.h"
#include "catalog/rollup.h"
#include "ledger/load.h"
#include "ledger/log.h"
#include "stores/store.h"

namespace depot {

struct RollUpStore {
  std::string name;  // of the configuration
  std::shared_ptr<stores::Store> store;
  std::shared_ptr<stores::Store> pruning;  // the same, with the right to delete
};

struct RollUpOptions {
  catalog::RollUpPolicy policy;
  base::Duration parts_stay{0};  // after their container was read back
  std::string scratch_path;      // a file that holds one container at a time
  const std::atomic<bool>* cancelled = nullptr;
  // Called after each container with the time it took; true ends the pass.
  std::function<bool(base::Duration took)> pause;
};

// Writes facts into a log of this keeper, and brings it to every store, whole.
using Noting = std::function<absl::Status(const std::vector<ledger::Fact>&)>;

// Does all that is due of the objects of one log, that of `of`, and writes into that of the writer
// `by` in the same timeline: the same one, or another for a writer that is gone. `known` is the
// catalog of all stores, loaded after the log of `by` was shipped. What it does not state is left
// alone: it may be on its way. So is what a third keeper rolled up, and all in a store that does
// not have another's log whole. PermissionDenied when a store lets nothing be deleted: then nothing
// is rolled up.
absl::Status RollUpFor(base::Files& files, base::Clock& clock,
                       const std::vector<RollUpStore>& stores, const ledger::Catalog& known,
                       const ledger::Place& of, const std::string& by, const vault::SigningKey& key,
                       const Noting& note, const RollUpOptions& options);

}  // namespace depot
