// Which history a restore point is of. After a revert two histories use the same revision numbers,
// and keepers that cannot see each other may write both to one timeline. The catalog plans by
// numbers; these functions compare the recorded digests. Blocking; one thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "catalog/plan.h"
#include "catalog/recordings.h"
#include "ops/backups.h"
#include "ops/context.h"
#include "restore/states.h"

namespace ops {

// One state of one history.
struct ExactPoint {
  catalog::Timeline timeline;
  int64_t revision = 0;
  catalog::Expected expected;
  int64_t possibly = 0;                    // for a time, as in catalog::RestorePoint
  const catalog::Recording* by = nullptr;  // null: no single one was asked
  catalog::Seen seen;                      // for a time that `by` has resolved
};

// Where two histories fit, each method fails with kUnproven and one line for each.
class Forks {
 public:
  // The arguments outlive it.
  Forks(const Context& context, const Backups& backups);

  // The state that `point` stands for, or the `chosen` one unless that is 0. Unless the timeline
  // was named, others count too, except for the current one once its break is accepted.
  absl::StatusOr<ExactPoint> OfRevision(const catalog::RestorePoint& point, bool timeline_named,
                                        uint64_t chosen);
  // The state at `time`. `planned` is the result of going by revision numbers, and is kept unless
  // histories differ.
  absl::StatusOr<ExactPoint> OfTime(catalog::Time time,
                                    const std::optional<catalog::Timeline>& named,
                                    const absl::StatusOr<catalog::RestorePoint>& planned);
  // Fails if another history has taken writes beside the one that ends in `latest`.
  absl::Status CheckLatest(const catalog::RestorePoint& latest);

  // The objects of a timeline that are not of its newest history.
  std::vector<std::string> OfOtherHistories(const catalog::Timeline& timeline);

 private:
  using Recording = catalog::Recording;
  struct Fork {
    const Recording* a;
    const Recording* b;
    int64_t revision;  // the newest that both have
  };

  const std::vector<Recording>& RecordingsOf(const catalog::Timeline& timeline);
  // Each pair with different digests, if `counts` accepts the one that ends first.
  std::vector<Fork> Find(const catalog::Timeline& timeline,
                         absl::FunctionRef<bool(const Recording&)> counts);
  int64_t FirstDifference(const Recording& a, const Recording& b, int64_t differs_at);
  std::vector<const Recording*> WithSuccessors(const Recording& first);

  std::vector<ExactPoint> Recorded(const catalog::Timeline& timeline, int64_t revision);
  absl::StatusOr<uint64_t> StateByBuilding(const catalog::RestorePoint& point);
  absl::StatusOr<ExactPoint> WithProof(ExactPoint exact, const Recording* run);
  absl::StatusOr<ExactPoint> SeenBy(const Recording& recording, catalog::Time time);
  absl::StatusOr<ExactPoint> SeenByAll(const std::vector<const Recording*>& observers,
                                       catalog::Time time);
  absl::Status Refuse(const std::string& what, const std::vector<ExactPoint>& choices);

  const Context& context_;
  const catalog::Inventory& inventory_;
  RecordingFetcher fetcher_;
  restore::RecordedStates states_;
  std::map<catalog::Timeline, std::vector<Recording>> recordings_;
};

// For commands that read a range of changes: takes all but the newest history of each timeline out
// of the loaded catalog. Warns if that affects `timeline`, or the current one if that is empty.
void FollowOneHistory(const Context& context, const std::string& timeline, Backups* backups);

}  // namespace ops
