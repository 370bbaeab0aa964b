// Which timeline a cluster is on, from what this keeper remembers, what the stores hold and what
// the cluster says. Pure functions; any thread.
//
// The stores come first, so keepers that see one history agree on its timeline, whichever of them
// saw it first, and an old copy of a state directory hides nothing. Keepers that cannot see each
// other may give one history two names, and settle on the later one. They may also give two
// histories one name, which their digests tell apart. A cluster that goes on
// while a wiped member or a copy of it begins a later timeline keeps its own, and outlives that
// one. But if `recover` has ended its timeline, it begins a suspect one, which stays the current
// one until a person accepts it or ends it too.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "agent/state_file.h"
#include "capture/timeline.h"
#include "catalog/inventory.h"

namespace agent {

// How far a timeline is known to have come.
capture::HistoryMark MarkOf(const catalog::Inventory& inventory, const catalog::Timeline& timeline);
// The same, with what the state file adds.
capture::HistoryMark KnownMark(const catalog::Inventory& stored,
                               const std::optional<StateFile>& remembered,
                               const catalog::Timeline& timeline);

// Each writer's newest snapshot and newest segment of a timeline that have a digest, by revision.
std::vector<catalog::Object> NewestStates(const catalog::Inventory& stored,
                                          const catalog::Timeline& timeline);

// The real cluster's timeline: the remembered one, or else the current one; but an earlier one
// while nobody has accepted that. None: there is no timeline.
std::optional<catalog::Timeline> ExpectedTimeline(const catalog::Inventory& stored,
                                                  const std::optional<StateFile>& remembered);
// Its last known state and that of the followed timeline, for capture::Cluster::Expect.
capture::ExpectedHistory ExpectedMarks(const catalog::Inventory& stored,
                                       const std::optional<StateFile>& remembered);

// Whether `timeline`, which has come as far as `mark`, is of a cluster that went on after `recover`
// had replaced it, and has not been ended in turn.
bool HasReturned(const catalog::Inventory& stored, const std::set<catalog::Timeline>& ended,
                 const catalog::Timeline& timeline, const capture::HistoryMark& mark);

struct HistoryEvidence {
  std::optional<StateFile> remembered;
  // Read after `remembered` and the stores: it must not be older than anything they know.
  capture::HistoryMark now;
  // Why the remembered timeline is known to have ended; empty: it is not.
  std::string diverged;
  catalog::Time at{0};                // when `now` was read
  std::set<catalog::Timeline> ended;  // by `recover`
  // Timelines whose data the cluster does not have, although this keeper has watched it go on.
  std::set<catalog::Timeline> foreign = {};
};

struct TimelineChoice {
  StateFile state;                           // to go on with
  std::string why;                           // this keeper enters the timeline; empty: it was on it
  std::optional<catalog::Timeline> follows;  // set when the timeline is a new one after another
  std::set<std::string> outlives;            // later timelines of other clusters, by name
};

// The error for a cluster without a quorum whose survivor does not continue the history: it may
// only lag, so it begins no timeline.
absl::Status SurvivorIsBehind(const std::string& why);

// `taken` says whether a name is in use beyond the stores' timelines. Errors: SurvivorIsBehind.
absl::StatusOr<TimelineChoice> ChooseTimeline(
    const catalog::Inventory& stored, const HistoryEvidence& evidence,
    absl::FunctionRef<bool(const catalog::Timeline&)> taken);

}  // namespace agent
