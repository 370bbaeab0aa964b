// Breaks in a cluster's history: when one raises the alarm, and which restore point is the last
// good one. Pure functions, thread-safe; pointers into an inventory are valid while it is
// unchanged.
//
// The alarm is derived from the logs alone, so every host sees it. It stands while the current
// timeline has a suspect snapshot that nobody has accepted, however many snapshots follow.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "catalog/inventory.h"
#include "catalog/suspicion_cause.h"

namespace catalog {

struct GoodPoint {
  Timeline timeline;
  int64_t revision = 0;
  Time time{0};
  uint64_t state = 0;  // its digest, where two histories have the revision
};

struct Alarm {
  std::string why;
  // Of the current timeline, oldest first. Empty while a new timeline has no snapshot at all.
  std::vector<const Object*> suspects;
  std::optional<GoodPoint> last_good;
};
std::optional<Alarm> FindAlarm(const Inventory& inventory);

// The suspect snapshots of all timelines. Only the first of a series is sure to be marked, so ask
// this, and not `Object::suspect`, before a snapshot is shown as sound, preferred or relied on.
class Suspects {
 public:
  explicit Suspects(const Inventory& inventory);

  // Whether it is marked, or is a snapshot that follows a marked one which nobody has accepted.
  bool Has(const Object& object) const;
  std::string Why(const Object& object) const;  // empty unless Has
  // Also true for the unmarked side of a dispute.
  bool MayBeWrong(const Object& snapshot) const;

 private:
  std::map<Timeline, const Object*> first_;
  std::vector<const Object*> unaccepted_;
};

// Why a restore point of any timeline is suspect: it lies after the last good snapshot before a
// suspect one, or only a distrusted snapshot leads to it. Empty: it is not.
std::string WhySuspect(const Inventory& inventory, const Timeline& timeline, int64_t revision);

// Whether a snapshot is suspect because it differs from another member's data: from the archive, an
// earlier snapshot or a member's HashKV. Which side is wrong is not known.
bool IsDisputed(const Object& snapshot);

// The suspect snapshots of a timeline that are all the evidence against others: the first one, for
// what follows it, and each that disputes a snapshot which is not suspect itself. Nobody accepts
// them once the timeline has ended, so they must last as long as what they speak against.
std::vector<const Object*> EvidenceAgainst(const Inventory& inventory, const Timeline& timeline,
                                           const std::function<bool(const Object&)>& stays);

inline bool IsDistrusted(const Object& snapshot) {
  return !snapshot.suspect.empty() && snapshot.HasCause<cause::Distrusted>();
}

// What accepting an alarm makes of a snapshot.
struct Acceptance {
  const Object* snapshot = nullptr;
  std::string suspect;  // from now on; empty: it is trusted
};
// A break or a loss of keys can be intended, a wrong value cannot. So both sides of each dispute
// become distrusted, and so do later snapshots that nothing proves.
std::vector<Acceptance> Accept(const Inventory& inventory, const Alarm& alarm);

// A new timeline whose first snapshot is still to be judged.
struct Break {
  std::string why;                // "the revision fell from 201 to 2"
  std::vector<Timeline> earlier;  // oldest first
};

// What a restore leaves in the db: the id of the cluster that it makes, and the timeline that was
// the current one at the time.
std::string RestoreMark(uint64_t cluster_id, const Timeline& replaces);

// Why the first snapshot after a break is suspect; empty when its `mark` shows that a restore of
// ours made this cluster. A mark counts once: a restored cluster that is rolled back or restored by
// other means still carries it.
std::string JudgeBreak(const Break& history_break, uint64_t cluster_id, std::string_view mark);

// Whether nothing but suspect snapshots, or none at all, vouch for a timeline.
bool IsUnaccepted(const Inventory& inventory, const Timeline& timeline);

// The names of the timelines that the snapshots of `timeline` say it has outlived.
std::set<std::string> OutlivedBy(const Inventory& inventory, const Timeline& timeline);
// Moves each timeline before the one that has outlived it, so that a wiped member or a rehearsal's
// copy does not stay the current timeline.
void PutOutlivedTimelinesFirst(Inventory* inventory);

// A snapshot of a member that could not reach a quorum has a `strain` that begins with this text.
inline constexpr std::string_view kNoQuorum = "taken without a quorum";
inline bool TakenWithoutQuorum(const Object& snapshot) {
  return snapshot.strain.starts_with(kNoQuorum);
}

// The newest snapshot of a timeline that was not pruned, damaged or not; nullptr: there is none.
const Object* NewestSnapshot(const Inventory& inventory, const Timeline& timeline,
                             const std::set<std::string>& except = {});

}  // namespace catalog
