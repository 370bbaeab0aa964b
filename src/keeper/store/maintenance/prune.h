// Retention carried out: what the rules of catalog/retention.h let go is deleted from the stores,
// by the command `prune` and by the daemon in the same way. Blocking; any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "catalog/retention.h"
#include "ledger/load.h"
#include "ledger/record.h"
#include "maintenance/clock_watch.h"
#include "repository/repository.h"

namespace maintenance {

// What may go now. Its `stopped` also tells of a store that could not be opened or read, and of
// logs that are not as they should be: who does not see everything deletes nothing. Nor does who
// does not know what time it is: whose clock is ahead of a store's, or was set ahead (`clock`) and
// is confirmed by nothing. Nothing goes while the newest snapshot is damaged, and nothing damaged
// goes that would stay if it were intact: its disk may only be unmounted.
// `clock_is_right` is a person's word, and overrules `clock`.
catalog::RetentionPlan PlanPruning(catalog::Time now, const StoreClocks& clocks,
                                   const ClockState& clock, const config::Retention& retention,
                                   const std::vector<repository::OpenedStore>& stores,
                                   const ledger::Catalog& known, bool clock_is_right = false);

// Writes facts into this keeper's log of a timeline.
using Noting = std::function<absl::Status(const catalog::Timeline& timeline,
                                          const std::vector<ledger::Fact>& facts)>;

struct PruneResult {
  uint64_t objects = 0;
  uint64_t bytes = 0;
  // Copies deleted that an earlier run had to leave: the log had let them go already.
  uint64_t leftovers = 0;
  // Objects that are recorded as pruned, and that no store has deleted.
  uint64_t left_in_stores = 0;
  // Stores that do not let their copies go, and why. What the others deleted stays deleted; these
  // are tried again by the next run.
  std::vector<std::pair<std::string, absl::Status>> refused;
  // Not empty: some of the plan was not carried out, for this reason.
  std::string withheld;
  // Names of the deletions that were carried out. Without `withheld` the others are routine: pinned
  // meanwhile, or the newest on this host's disk and replaced only by another keeper's.
  std::set<std::string> deleted;
};

// Carries out `plan`, made over the repository's inventory, with the credentials that each store
// has for it. PermissionDenied, with nothing changed, when no store lets anything go.
//
// An object goes only when what replaces it was read back from every store that has the object;
// damage that this finds is noted. The log says first what goes, so that nothing is missed that was
// deleted on purpose; a run that was interrupted between is made up for by the next one. Then the
// catalog is read again, and what was pinned meanwhile stays. Only where a full disk takes no
// record does the deletion come first.
absl::StatusOr<PruneResult> Prune(const repository::Repository& repository,
                                  const catalog::RetentionPlan& plan, const Noting& note);

struct FreedRoom {
  uint64_t objects = 0;
  uint64_t bytes = 0;
  std::vector<std::string> last_copies;  // objects that no store is known to have any more
  absl::Status failure;                  // that ended it early
};

// For when PlanPruning stops because a store is unreachable: deletes expired objects from folders
// that are short of room, after reading back a replacement there. The absent store may hold a pin,
// so nothing is recorded as pruned until it is back. Every other reason to stop holds.
FreedRoom FreeRoom(const repository::Repository& repository, catalog::Time now,
                   const StoreClocks& clocks, const ClockState& clock, bool clock_is_right);

}  // namespace maintenance
