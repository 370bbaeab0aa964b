// How a timeline begins after a break. Its first snapshot mixes two things: what the cluster took
// over from an earlier timeline, which a reader has seen there, and what happened before the keeper
// noticed the break, which no segment has. Blocking; one thread.
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "catalog/windows.h"
#include "changes/archive.h"
#include "history/context.h"
#include "restore/past.h"

namespace history {

// Of a key's oldest `versions` that an earlier timeline has too, removes all but the newest, and
// returns its revision. 0: there is none. A timeline that cannot be read is a warning.
int64_t DropTakenOver(const Context& context, const Backups& backups,
                      const catalog::Timeline& timeline, const std::string& key,
                      std::vector<restore::Change>* versions);

// The changes between a break and the beginning of the archive.
struct Opening {
  std::vector<changes::Event> events;  // all with the time by which they had happened
  std::deque<std::string> bytes;       // of the events
  std::vector<catalog::Gap> gaps;      // those that the snapshot does not tell
};
using WantsChanges =
    absl::FunctionRef<bool(const catalog::Range& revisions, catalog::Time from, catalog::Time to)>;
// Empty for a timeline without a break before it. Reads nothing unless it is `wanted`.
absl::StatusOr<Opening> ReadOpening(const Context& context, const Backups& backups,
                                    repository::Fetcher& fetcher, const catalog::Timeline& timeline,
                                    WantsChanges wanted);

}  // namespace history
