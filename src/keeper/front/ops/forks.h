// Which history a restore point is of. After a revert two histories use the same revision numbers,
// and keepers that cannot see each other may write both to one timeline. The catalog plans by
// numbers; these functions compare the recorded digests. Blocking; one thread.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/plan.h"
#include "catalog/recordings.h"
#include "ops/backups.h"
#include "ops/context.h"
#include "restore/history_reader.h"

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

// A run's digests begin with the revision that it has read, which may lie within a segment.
bool MayLackDigest(const catalog::Object& segment, int64_t revision);
// Whether the last segment of a plan may have no digest of its revision.
bool EndsUnproven(const catalog::RestorePoint& plan);

// The earlier timelines that were still written after the current one had begun, by a cluster with
// the same id and members, as by a virtual machine and its clone. Newest first.
std::vector<catalog::Timeline> TimelinesBeside(const catalog::Inventory& inventory);
// The one with a digest that ended last; null: there is none.
const catalog::Recording* SeenLast(const std::vector<catalog::Recording>& recordings);

// Where two histories fit, each method fails with kUnproven and one line for each.
class Forks {
 public:
  // What takes the place of that failure for a drill, which only has to restore some real state.
  enum class IfTwo { kRefuse, kTakeOne };

  // The arguments outlive it.
  Forks(const Context& context, const Backups& backups, IfTwo if_two = IfTwo::kRefuse);

  // The state that `point` stands for, or the `chosen` one unless that is 0. Unless the timeline
  // was named, others count too, except for the current one once its break is accepted.
  absl::StatusOr<ExactPoint> OfRevision(const catalog::RestorePoint& point, bool timeline_named,
                                        uint64_t chosen);
  // The state at `time`. `planned` is the result of going by revision numbers, and is kept unless
  // histories differ. Also fails where clocks that differ by over kClocksApart give two revisions.
  absl::StatusOr<ExactPoint> OfTime(catalog::Time time,
                                    const std::optional<catalog::Timeline>& named,
                                    const absl::StatusOr<catalog::RestorePoint>& planned);
  // Whether a run that went on across `time` had that very state then. Nothing else shows it: a
  // cluster may have gone on unseen, and have been reverted to the state that was seen before.
  bool WasWatched(const ExactPoint& exact, catalog::Time time);
  // The same state on another timeline, if no snapshot of its own leads to it. Keepers that see one
  // revert at once begin a timeline each, and only one of them may get a snapshot.
  ExactPoint WhereRestorable(ExactPoint exact);
  // The newest state of the timeline of `newest`, which has its highest revision.
  absl::StatusOr<ExactPoint> OfLatest(const catalog::RestorePoint& newest);
  // Fails if one of TimelinesBeside() has another history than the current timeline, unless the
  // endpoints show that the current one is this cluster's.
  absl::Status CheckNoCloneCompetes();

  // The objects of a timeline that are not of the history that was seen last.
  std::set<std::string> OfOtherHistories(const catalog::Timeline& timeline);

 private:
  using Recording = catalog::Recording;

  // The first one of each digest.
  static std::vector<ExactPoint> DistinctStates(const std::vector<ExactPoint>& points);
  static bool IsOfDispute(const catalog::Object& snapshot);

  const std::vector<Recording>& RecordingsOf(const catalog::Timeline& timeline);
  int64_t FirstDifference(const Recording& a, const Recording& b, int64_t differs_at);
  int64_t NewestShared(const std::vector<const Recording*>& one,
                       const std::vector<const Recording*>& other, const catalog::Meeting& fork);

  std::vector<ExactPoint> Recorded(const catalog::Timeline& timeline, int64_t revision);
  absl::StatusOr<uint64_t> StateByBuilding(const catalog::RestorePoint& point);
  std::optional<ExactPoint> LastStateOf(const catalog::Timeline& timeline);
  const Recording* HolderOf(const catalog::Timeline& timeline, const ExactPoint& state);
  bool Has(const catalog::Timeline& timeline, const ExactPoint& state) {
    return HolderOf(timeline, state) != nullptr;
  }
  bool Precedes(const ExactPoint& one, const ExactPoint& ahead, catalog::Time time);
  absl::StatusOr<ExactPoint> LikeliestAt(catalog::Time time,
                                         const std::optional<catalog::Timeline>& named,
                                         const absl::StatusOr<catalog::RestorePoint>& planned);
  std::optional<ExactPoint> WatchedBelow(const ExactPoint& exact, catalog::Time time);
  std::optional<ExactPoint> SeenAbove(const ExactPoint& exact, catalog::Time time);
  ExactPoint SurelySeenBy(const Recording& recording, catalog::Time time);
  absl::Status ChooseByClock(const ExactPoint& earlier, const ExactPoint& later);
  bool IsDatedLater(const ExactPoint& seen, catalog::Time time);
  absl::Status Offering(const absl::Status& refusal, const std::vector<const Recording*>& watchers,
                        catalog::Time time);
  absl::StatusOr<ExactPoint> BeforeOrAfterBreak(const Recording& last,
                                                const absl::Status& otherwise);
  void WarnOfAnotherState(const catalog::Timeline& other, const catalog::RestorePoint& point);
  absl::StatusOr<ExactPoint> AsSeenThen(ExactPoint exact, catalog::Time time);
  ExactPoint WithProof(ExactPoint exact);
  ExactPoint WithProofOfRun(ExactPoint exact, const Recording& run);
  absl::StatusOr<ExactPoint> SeenBy(const Recording& recording, catalog::Time time);
  absl::StatusOr<ExactPoint> SeenByAll(const std::vector<const Recording*>& observers,
                                       catalog::Time time);
  absl::StatusOr<ExactPoint> Choose(const std::string& what,
                                    const std::vector<ExactPoint>& choices);

  const Context& context_;
  const catalog::Inventory& inventory_;
  const IfTwo if_two_;
  RecordingFetcher fetcher_;
  restore::HistoryReader reader_;
};

// For commands that read a range of changes: takes all but one history of each timeline out of the
// loaded catalog. Warns if that affects `timeline`, or any if that is empty.
void FollowOneHistory(const Context& context, const std::string& timeline, Backups* backups);
// For those that write what they find: fails with kUnproven where a person has to choose the
// history, on `timeline` or, unless that was named, beside it.
absl::Status CheckOneHistory(const Context& context, const Backups& backups,
                             const catalog::Timeline& timeline, bool named);

}  // namespace ops
