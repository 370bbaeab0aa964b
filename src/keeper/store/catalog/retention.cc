#include "catalog/retention.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <iterator>
#include <map>
#include <optional>
#include <set>
#include <tuple>
#include <unordered_map>
#include <utility>

#include "base/check.h"
#include "catalog/breaks.h"
#include "catalog/bundles.h"
#include "catalog/calendar.h"
#include "catalog/coverage.h"
#include "catalog/dates.h"
#include "catalog/histories.h"
#include "catalog/plan.h"
#include "catalog/recordings.h"
#include "catalog/rollup.h"
#include "catalog/secrets.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"

namespace catalog {
namespace {

// A store whose newest snapshot is older than the cluster's by so much is taken for gone.
constexpr Time kStoreGoneAfter = std::chrono::hours(24 * 7);

Time OwnDate(const Object& object) { return SeenOf(object).to; }

// Recordings that went back below the end of an earlier one, and that only their encrypted digests
// could show to be of the same history.
struct Overlap {
  int64_t from = 0;             // no history parted from the other before that revision
  const Object* end = nullptr;  // of the shorter one
};

// One timeline's parts and what of it must stay restorable.
struct Branch {
  Timeline timeline;
  Parts parts;
  std::vector<Range> archived;
  std::vector<Range> verified;          // by segments that were read back, and have digests
  std::optional<int64_t> since;         // the window's first revision; none: no window here
  std::vector<Range> must_restore;      // what the window promises
  bool mixed = false;                   // it may have two histories
  std::vector<const Object*> disputes;  // that explain why its digests may differ
  std::vector<Overlap> overlaps;
};

// Recordings that ran at the same time were compared by their keepers.
std::optional<Overlap> OverlapOf(const Histories& histories, const Meeting& meeting) {
  const Time first_ended = std::min(meeting.ended->EndedAt(), meeting.other->EndedAt());
  if (std::max(meeting.ended->BeganAt(), meeting.other->BeganAt()) < first_ended)
    return std::nullopt;
  Overlap overlap{.from = meeting.revision(), .end = &meeting.ended->back()};
  for (const Recording& one : histories.recordings()) {
    if (one.BeganAt() >= first_ended) overlap.from = std::min(overlap.from, one.first);
  }
  return overlap;
}

// Before it prunes, a keeper ends a living timeline that has two histories. But it may be unable to
// read the digests that the catalog lacks.
void JudgeHistories(const Inventory& inventory, bool living, Branch* branch) {
  const Histories histories(inventory, branch->timeline);
  for (const auto* meetings : {&histories.forks(), &histories.open()}) {
    for (const Meeting& meeting : *meetings) {
      if (const Object* dispute = histories.DisputeOf(meeting)) {
        branch->disputes.push_back(dispute);
      } else if (!living || meetings == &histories.forks()) {
        branch->mixed = true;
      } else if (const std::optional<Overlap> overlap = OverlapOf(histories, meeting)) {
        branch->overlaps.push_back(*overlap);
      }
    }
  }
}

class Retainer {
 public:
  Retainer(Time now, const Inventory& inventory, const RetentionPolicy& policy);
  RetentionPlan Run();

 private:
  std::string SuspectOfTheLiving() const;
  void MeasureWindow(Branch* branch, bool living);
  void KeepWindow(const Branch& branch);
  void KeepBothHistories(const Branch& branch);
  void KeepOverlap(const Branch& branch, const Overlap& overlap);
  void KeepLadder(const Dating& date_of);
  void KeepRungs(Period period, uint32_t count, const Dating& date_of);
  void KeepProven();
  void KeepNewestOfEachStore();
  void KeepPinned();
  void KeepChain(const Branch& branch, int64_t target, const std::string& why);
  void KeepUnstoredAndDamaged();
  void KeepEvidence(const Branch& branch);
  void KeepDrills();
  bool WindowHasUnrecordedKeys() const;
  void KeepBundles(const HostBundles& host, const Dating& date_of);
  void KeepBundlesWhole(const HostBundles& host);
  bool InWindow(const Branch& branch, const Object& full) const;
  void Thin(const Branch& branch);
  std::string ReasonToStay(const Branch& branch, const Object& full, bool newest_of_period,
                           const std::set<const Object*>& sound) const;
  void KeepSharedRollUps();
  void TakeInto(const Object& object, Deletion* deletion) const;
  void CheckPromise(const Branch& branch) const;
  std::string ReasonToGo(const Object& object) const;
  RetentionPlan Result() const;

  void Keep(const Object* object, std::string_view why);
  bool IsKept(const Object* object) const { return why_.contains(object); }
  std::vector<const Object*> UsableFulls() const;
  Time TimeOf(const Object& object) const { return dates_.Of(object); }

  const Inventory& inventory_;
  const RetentionPolicy& policy_;
  const Dates dates_;
  const Time newest_;                                   // the end of the window
  const Time oldest_;                                   // and its begin
  std::vector<Branch> branches_;                        // in order; the last is the living one
  std::unordered_map<const Object*, std::string> why_;  // what is kept
  std::set<const Object*> thinned_;
  const Containers containers_;
  const Suspects suspects_;
};

Retainer::Retainer(Time now, const Inventory& inventory, const RetentionPolicy& policy)
    : inventory_(inventory),
      policy_(policy),
      dates_(now, inventory),
      newest_(dates_.newest()),
      oldest_(dates_.Before(policy.window, policy.clock_is_right)),
      containers_(inventory),
      suspects_(inventory) {
  std::vector<Timeline> timelines = TimelinesOf(inventory);
  for (const Timeline& timeline : timelines) {
    Branch branch{.timeline = timeline, .parts = PartsOf(inventory, timeline)};
    branch.archived = Archived(branch.parts.segments);
    std::vector<const Object*> reread;
    for (const Object* segment : branch.parts.segments) {
      if (segment->reread && !AwaitsProof(*segment)) reread.push_back(segment);
    }
    branch.verified = Archived(reread);
    JudgeHistories(inventory, timeline == timelines.back(), &branch);
    branches_.push_back(std::move(branch));
  }
  for (Branch& branch : branches_) MeasureWindow(&branch, &branch == &branches_.back());
}

void Retainer::MeasureWindow(Branch* branch, bool living) {
  const bool reaches_in = policy_.window > Time(0) && dates_.Reaches(branch->timeline, oldest_);
  if (!living && !reaches_in) return;
  const std::vector<Range> all = Restorable(branch->parts.fulls, branch->archived);
  int64_t since = std::max<int64_t>(1, dates_.SurelyAt(branch->timeline, oldest_));
  // However little of it can be restored, the newest point of the living timeline stays.
  if (living && !all.empty()) since = std::min(since, all.back().last);
  branch->since = since;
  branch->must_restore = From(all, since);
}

std::vector<const Object*> Retainer::UsableFulls() const {
  std::vector<const Object*> fulls;
  for (const Branch& branch : branches_) {
    fulls.insert(fulls.end(), branch.parts.fulls.begin(), branch.parts.fulls.end());
  }
  return fulls;
}

void Retainer::Keep(const Object* object, std::string_view why) {
  std::string& text = why_[object];
  // A segment of a window has one reason, told once, however many rules meet it.
  if (text.find(why) == std::string::npos) text += (text.empty() ? "" : "; ") + std::string(why);
}

std::string Retainer::SuspectOfTheLiving() const {
  const std::optional<Alarm> alarm = FindAlarm(inventory_);
  return alarm.has_value() ? alarm->why : "";
}

// (1) and (5), but for the fulls within the window, which Thin() decides about.
void Retainer::KeepWindow(const Branch& branch) {
  if (!branch.since) return;
  const int64_t since = *branch.since;
  int64_t above = since - 1;
  const Object* base = ChooseBase(branch.parts, branch.archived, since);
  if (base != nullptr) {
    Keep(base, "the recovery window begins with it");
    if (base->last_revision <= since) above = base->last_revision;
  }
  // On an idle cluster the base is the newest snapshot, which may have other users and roles.
  const Object* in_force = nullptr;
  for (const Object* full : branch.parts.fulls) {
    if (full->last_revision != since || InWindow(branch, *full)) continue;
    if (in_force == nullptr || TimeOf(*in_force) <= TimeOf(*full)) in_force = full;
  }
  if (in_force != nullptr && policy_.window > Time(0)) {
    Keep(in_force, "the recovery window begins with it");
  }
  for (const Object* segment : branch.parts.segments) {
    if (segment->last_revision <= above) continue;
    Keep(segment, segment->last_revision < since ? "leads to the recovery window"
                                                 : "in the recovery window");
  }
}

// Revision numbers do not tell which backup stands in for which, so the timeline leaves the window
// as a whole.
void Retainer::KeepBothHistories(const Branch& branch) {
  if (!branch.since) return;
  for (const Object* dispute : branch.disputes) Keep(dispute, "shows that members disagreed");
  for (const Overlap& overlap : branch.overlaps) KeepOverlap(branch, overlap);
  if (!branch.mixed) return;
  for (const auto* objects : {&branch.parts.fulls, &branch.parts.segments}) {
    for (const Object* object : *objects) Keep(object, "its timeline may have two histories");
  }
}

// Until the shorter side has left the window, and a snapshot beyond it begins the window.
void Retainer::KeepOverlap(const Branch& branch, const Overlap& overlap) {
  const int64_t end = overlap.end->last_revision;
  const Object* base = ChooseBase(branch.parts, branch.archived, *branch.since);
  if (TimeOf(*overlap.end) < oldest_ && *branch.since > end &&
      (base == nullptr || base->last_revision > end)) {
    return;
  }
  const std::string why = "its revisions may be of two histories";
  KeepChain(branch, overlap.from, why);
  for (const Object* segment : branch.parts.segments) {
    if (segment->last_revision > overlap.from) Keep(segment, why);
  }
  for (const Object* full : branch.parts.fulls) {
    if (full->last_revision >= overlap.from) Keep(full, why);
    if (full->last_revision > end) break;
  }
}

void Retainer::KeepRungs(Period period, uint32_t count, const Dating& date_of) {
  std::vector<const Object*> fulls = UsableFulls();
  // A marked snapshot stands for a period only where nothing else does.
  std::stable_sort(fulls.begin(), fulls.end(), [&](const Object* a, const Object* b) {
    if (a->suspect.empty() != b->suspect.empty()) return a->suspect.empty();
    if (date_of(*a) != date_of(*b)) return date_of(*a) > date_of(*b);
    if (a->last_revision != b->last_revision) return a->last_revision > b->last_revision;
    return a->Proven() && !b->Proven();
  });
  std::set<int64_t, std::greater<>> periods;
  for (const Object* full : fulls) periods.insert(PeriodOf(period, date_of(*full)));
  // Periods that are yet to come, by a clock that was ahead, take nobody's place.
  const auto ahead = static_cast<size_t>(
      std::distance(periods.begin(), periods.lower_bound(PeriodOf(period, newest_))));
  while (periods.size() > ahead + count) periods.erase(std::prev(periods.end()));
  // Histories that a period saw side by side are different points.
  std::set<std::pair<int64_t, Timeline>> taken, taken_sound;
  for (const Object* full : fulls) {
    const int64_t number = PeriodOf(period, date_of(*full));
    if (!periods.contains(number)) continue;
    if (taken.emplace(number, full->timeline).second)
      Keep(full, "newest of " + PeriodText(period, date_of(*full)));
    // Nobody has decided whether a suspect one is right, so neither displaces the other.
    if (suspects_.MayBeWrong(*full) || !taken_sound.emplace(number, full->timeline).second)
      continue;
    if (!IsKept(full)) Keep(full, "newest sound snapshot of " + PeriodText(period, date_of(*full)));
  }

  // Where none is sound, any member may be the one that is right.
  std::set<std::tuple<int64_t, Timeline, uint64_t>> taken_of_member;
  for (const Object* full : fulls) {
    const int64_t number = PeriodOf(period, date_of(*full));
    if (!periods.contains(number) || taken_sound.contains({number, full->timeline})) continue;
    if (taken_of_member.emplace(number, full->timeline, full->member_id).second && !IsKept(full))
      Keep(full, "its member's newest of " + PeriodText(period, date_of(*full)));
  }
}

void Retainer::KeepLadder(const Dating& date_of) {
  KeepRungs(Period::kHour, policy_.hourly, date_of);
  KeepRungs(Period::kDay, policy_.daily, date_of);
  KeepRungs(Period::kWeek, policy_.weekly, date_of);
  KeepRungs(Period::kMonth, policy_.monthly, date_of);
}

void Retainer::KeepProven() {
  std::vector<const Object*> proven;
  for (const Object* full : UsableFulls()) {
    if (full->Proven()) proven.push_back(full);
  }
  // Later timelines first, whatever a clock said.
  std::map<Timeline, size_t> order;
  for (size_t i = 0; i < branches_.size(); ++i) order[branches_[i].timeline] = i;
  std::stable_sort(proven.begin(), proven.end(), [&](const Object* a, const Object* b) {
    if (a->timeline != b->timeline) return order[a->timeline] > order[b->timeline];
    return std::pair(a->last_revision, TimeOf(*a)) > std::pair(b->last_revision, TimeOf(*b));
  });
  const size_t count = std::max<size_t>(1, policy_.keep_proven);
  for (size_t i = 0; i < std::min(count, proven.size()); ++i) {
    Keep(proven[i], i == 0 ? std::string("the newest proven snapshot")
                           : fmt::format("one of the newest {} proven snapshots", count));
  }
  std::erase_if(proven, [&](const Object* snapshot) { return suspects_.MayBeWrong(*snapshot); });
  for (size_t i = 0; i < std::min(count, proven.size()); ++i) {
    if (!IsKept(proven[i])) Keep(proven[i], "newer proven snapshots are suspect");
  }
}

// A host's disk never gets another keeper's snapshot. Without one of its own it restores nothing,
// and has no evidence on which to delete older ones.
void Retainer::KeepNewestOfEachStore() {
  if (branches_.empty()) return;
  std::vector<const Object*> snapshots = branches_.back().parts.fulls;
  std::ranges::stable_sort(snapshots, {}, [&](const Object* snapshot) {
    return std::pair(snapshot->last_revision, TimeOf(*snapshot));
  });
  std::map<std::string, const Object*> newest;
  for (const Object* snapshot : snapshots) {
    if (suspects_.Has(*snapshot)) continue;
    for (const std::string& store : snapshot->stores) newest[store] = snapshot;
  }
  std::set<std::string> writers;
  for (const auto& [store, snapshot] : newest) writers.insert(*snapshot->writer);
  if (writers.size() < 2) return;
  for (const auto& [store, snapshot] : newest) {
    if (newest_ - TimeOf(*snapshot) < kStoreGoneAfter)
      Keep(snapshot, "the newest snapshot in a store");
  }
}

void Retainer::KeepChain(const Branch& branch, int64_t target, const std::string& why) {
  const Object* base = ChooseBase(branch.parts, branch.archived, target);
  if (base == nullptr) return;
  Keep(base, why);
  if (base->last_revision >= target) return;
  const Range range{.first = base->last_revision + 1, .last = target};
  for (const Piece& piece : Cover(branch.parts.segments, range)) Keep(piece.segment, why);
}

void Retainer::KeepPinned() {
  for (const Object& object : inventory_.objects) {
    if (!object.pinned || object.pruned) continue;
    Keep(&object, "pinned");
    // The revision of a suspect snapshot is restored from another one, where that is possible.
    if (object.kind != Kind::kSegment && !suspects_.Has(object)) continue;
    for (const Branch& branch : branches_) {
      if (branch.timeline != object.timeline) continue;
      KeepChain(branch, object.last_revision, fmt::format("needed by pinned `{}`", object.name));
    }
  }
}

void Retainer::KeepUnstoredAndDamaged() {
  for (const Object& object : inventory_.objects) {
    if (object.pruned) continue;
    if (object.kind != Kind::kSegment && dates_.Unknown(object) && OwnDate(object) < newest_) {
      Keep(&object, "dated by a clock that was behind");
    }
    if (Usable(object)) continue;
    if (object.stores.empty() && object.damaged.empty()) {
      Keep(&object, "not in a store yet");
    } else if (TimeOf(object) >= oldest_) {
      Keep(&object, "damaged everywhere, and may still be repaired");
    }
  }
}

void Retainer::KeepEvidence(const Branch& branch) {
  const auto stays = [this](const Object& object) { return IsKept(&object); };
  for (const Object* suspect : EvidenceAgainst(inventory_, branch.timeline, stays)) {
    Keep(suspect, "shows that other backups of its timeline are suspect");
  }
}

void Retainer::KeepDrills() {
  Time oldest_point = newest_;
  for (const auto& [object, why] : why_) {
    if (object->kind == Kind::kFull) oldest_point = std::min(oldest_point, TimeOf(*object));
  }
  const Object* newest_drill = nullptr;
  for (const Object& object : inventory_.objects) {
    if (object.kind != Kind::kDrill || !Usable(object)) continue;
    if (newest_drill == nullptr || TimeOf(object) > TimeOf(*newest_drill)) newest_drill = &object;
    if (TimeOf(object) >= oldest_point) Keep(&object, "no older than the oldest point");
  }
  if (newest_drill != nullptr) Keep(newest_drill, "the newest drill");
}

// A snapshot records the keys of its live values only. Below the first snapshot of a restored
// cluster, revisions may need a key that the hosts had dropped long before the window.
bool Retainer::WindowHasUnrecordedKeys() const {
  return std::ranges::any_of(branches_, [&](const Branch& branch) {
    if (&branch == &branches_.front() || branch.must_restore.empty()) return false;
    return std::ranges::all_of(branch.parts.fulls, [&](const Object* full) {
      return full->last_revision > branch.must_restore.front().first;
    });
  });
}

void Retainer::KeepBundles(const HostBundles& host, const Dating& date_of) {
  const auto keep_for = [&](const KeyNames& keys, Time at, std::string_view why) {
    for (const Object* bundle : BundlesFor(host, keys, at, date_of)) Keep(bundle, why);
  };
  Keep(host.all.back(), "the newest bundle");
  keep_for({}, Time::max(), "the newest whole bundle");
  keep_for({}, oldest_, "in force during the recovery window");
  for (const Object* bundle : host.all) {
    if (date_of(*bundle) > oldest_) Keep(bundle, "in force during the recovery window");
  }
  KeyNames in_use;
  for (const Object& point : inventory_.objects) {
    const bool restores =
        point.kind == Kind::kFull || (point.kind == Kind::kSegment && point.pinned);
    if (!restores || !IsKept(&point)) continue;
    keep_for(*point.encryptions, date_of(point), "belongs to a point that is kept");
    in_use.insert(point.encryptions->begin(), point.encryptions->end());
  }
  // No record says which secret of that name the values need.
  for (const std::string& secret : ReplacedSecrets(host)) {
    const auto last = std::find_if(host.all.rbegin(), host.all.rend(), [&](const Object* bundle) {
      return bundle->encryptions->contains(secret);
    });
    if (KeysNotIn(**last, in_use) != in_use) Keep(*last, "has another secret of a key in use");
  }
  if (!WindowHasUnrecordedKeys()) return;
  KeyNames known;
  for (const Object* bundle : host.all) {
    known.insert(bundle->encryptions.begin(), bundle->encryptions.end());
  }
  for (const std::string& key : known) {
    keep_for({key}, Time::max(), "has a key that the restored cluster may have used");
  }
}

// A bundle is judged by the whole one before it. No deletion may change that judgement.
void Retainer::KeepBundlesWhole(const HostBundles& host) {
  const Object* kept = nullptr;
  const Object* previous = nullptr;
  for (const Object* bundle : host.all) {
    if (!host.Whole(bundle)) continue;
    if (kept != nullptr && HasShrunk(*bundle, *kept)) {
      kept = HasShrunk(*bundle, *previous) ? bundle : previous;
      Keep(kept, "shows that later bundles with fewer files are whole");
    }
    if (IsKept(bundle)) kept = bundle;
    previous = bundle;
  }
  if (previous == nullptr || *previous->writer == *host.all.back()->writer) return;
  Keep(*std::next(std::ranges::find(host.all, previous)),
       "shows that the later incomplete bundles are of the same host");
}

// On an idle cluster the window's first revision is also that of much older snapshots.
bool Retainer::InWindow(const Branch& branch, const Object& full) const {
  return full.last_revision > *branch.since ||
         (full.last_revision == *branch.since && TimeOf(full) >= oldest_);
}

// Why a full within the window stays; empty: it is not needed. Two snapshots hold the same only if
// both are sound.
std::string Retainer::ReasonToStay(const Branch& branch, const Object& full, bool newest_of_period,
                                   const std::set<const Object*>& sound) const {
  if (policy_.thin_every == Time(0)) return "in the recovery window";
  if (TimeOf(full) > newest_ - policy_.thin_every)
    return "one of the newest in the recovery window";
  if (newest_of_period) return "keeps the recovery window quick to restore";
  if (!sound.contains(&full)) return "in the recovery window, and may differ from other snapshots";
  std::vector<const Object*> others;
  for (const Object* other : sound) {
    if (other != &full) others.push_back(other);
  }
  const auto served = From(Restorable(std::array{&full}, branch.archived), *branch.since);
  if (!Subtract(served, Restorable(others, branch.archived)).empty()) {
    return "connects others in the recovery window";
  }
  const Range own = RangeOf(full);
  const Range inside{.first = std::max(own.first, *branch.since), .last = own.last};
  if (!Covers(Restorable(others, branch.verified), inside)) {
    return "until the segments that hold the same are verified";
  }
  return "";
}

void Retainer::Thin(const Branch& branch) {
  if (!branch.since) return;
  std::set<const Object*> sound;            // and not thinned so far
  std::map<int64_t, const Object*> newest;  // of each period
  const auto period_of = [&](const Object& full) {
    return policy_.thin_every == Time(0) ? 0 : TimeOf(full) / policy_.thin_every;
  };
  for (const Object* full : branch.parts.fulls) {
    if (suspects_.MayBeWrong(*full)) continue;
    if (InWindow(branch, *full)) newest[period_of(*full)] = full;
    if (InWindow(branch, *full) || IsKept(full)) sound.insert(full);
  }
  uint64_t rights = 0;
  for (const Object* full : branch.parts.fulls) {
    const uint64_t before = std::exchange(rights, full->rights);
    if (!InWindow(branch, *full)) continue;
    if (before != 0 && rights != 0 && rights != before) Keep(full, "has other users or roles");
    const std::string why = ReasonToStay(branch, *full, newest[period_of(*full)] == full, sound);
    if (!why.empty()) {
      Keep(full, why);
    } else if (!IsKept(full)) {
      sound.erase(full);
      thinned_.insert(full);
    }
  }
}

// A roll-up is one object in the stores: it stays as a whole or goes as a whole. Where two keepers
// rolled up the same segments, a store may have them in another one than they are said to be in.
void Retainer::KeepSharedRollUps() {
  std::set<std::string> needed;
  const auto need = [&](const Object& object) {
    if (std::string roll_up = containers_.OutermostOf(object); !roll_up.empty()) {
      needed.insert(std::move(roll_up));
    }
    for (const auto& [store, extent] : object.held) needed.insert(extent.name);
  };
  for (const auto& [object, why] : why_) need(*object);
  for (size_t before = 0; before < needed.size();) {
    before = needed.size();
    for (const Object& object : inventory_.objects) {
      if (object.pruned || IsKept(&object)) continue;
      if (!needed.contains(containers_.OutermostOf(object))) continue;
      Keep(&object, object.kind == Kind::kRollUp ? "holds segments that are kept"
                                                 : "in a roll-up with others that are kept");
      need(object);
    }
  }
}

// Computed anew from what is kept: a mistake above must not cost a backup.
void Retainer::CheckPromise(const Branch& branch) const {
  std::vector<const Object*> fulls;
  std::vector<const Object*> segments;
  for (const Object* full : branch.parts.fulls) {
    if (IsKept(full)) fulls.push_back(full);
  }
  for (const Object* segment : branch.parts.segments) {
    if (IsKept(segment)) segments.push_back(segment);
  }
  CHECK(Subtract(branch.must_restore, Restorable(fulls, Archived(segments))).empty());
}

std::string Retainer::ReasonToGo(const Object& object) const {
  if (!Usable(object)) return "damaged everywhere, and older than the recovery window";
  switch (object.kind) {
    case Kind::kFull:
      return thinned_.contains(&object)
                 ? "thinned: verified segments or other snapshots hold the same"
                 : "older than the recovery window, and no retention tier keeps it";
    case Kind::kSegment:
      return "older than the recovery window";
    case Kind::kRollUp:
      return "holds nothing that is needed";
    case Kind::kBundle:
      return "belongs to no point that is kept";
    case Kind::kDrill:
      return "older than every point";
  }
  return "not needed";
}

// Takes one more object into the deletion of what it is, or lies in.
void Retainer::TakeInto(const Object& object, Deletion* deletion) const {
  const bool outermost = object.name == deletion->name;
  const bool held_everywhere =
      std::all_of(object.stores.begin(), object.stores.end(),
                  [&](const std::string& store) { return object.held.contains(store); });
  if (!outermost && !held_everywhere && !object.IsBlock()) deletion->names.push_back(object.name);
  if (object.kind != Kind::kRollUp) deletion->stored_bytes += object.stored_bytes;
  deletion->objects.insert(outermost ? deletion->objects.begin() : deletion->objects.end(),
                           &object);
}

RetentionPlan Retainer::Result() const {
  RetentionPlan plan;
  std::unordered_map<std::string, size_t> roll_ups;  // where in plan.deletions
  for (const Object& object : inventory_.objects) {
    if (object.pruned) continue;
    if (const auto kept = why_.find(&object); kept != why_.end()) {
      plan.keeps.push_back({.object = &object, .why = kept->second});
      continue;
    }
    const std::string roll_up = containers_.OutermostOf(object);
    const auto [at, fresh] = roll_up.empty() ? std::pair(roll_ups.end(), true)
                                             : roll_ups.emplace(roll_up, plan.deletions.size());
    if (fresh) {
      const std::string name = roll_up.empty() ? object.name : roll_up;
      plan.deletions.push_back({.name = name, .names = {name}, .why = ReasonToGo(object)});
    }
    TakeInto(object, fresh ? &plan.deletions.back() : &plan.deletions[at->second]);
  }
  return plan;
}

RetentionPlan Retainer::Run() {
  if (std::string suspect = SuspectOfTheLiving(); !suspect.empty()) {
    RetentionPlan plan{.stopped = std::move(suspect)};
    for (const Object& object : inventory_.objects) {
      if (!object.pruned) plan.keeps.push_back({.object = &object, .why = "retention is stopped"});
    }
    return plan;
  }
  for (const Branch& branch : branches_) KeepWindow(branch);
  for (const Branch& branch : branches_) KeepBothHistories(branch);
  // Of two clocks that contradict each other either may be right, so both are served.
  std::vector<Dating> datings = {OwnDate};
  if (dates_.AnyCorrected()) datings.emplace_back([this](const Object& o) { return TimeOf(o); });
  for (const Dating& date_of : datings) KeepLadder(date_of);
  KeepProven();
  KeepNewestOfEachStore();
  KeepPinned();
  for (const Branch& branch : branches_) Thin(branch);
  KeepUnstoredAndDamaged();
  for (const Branch& branch : branches_) KeepEvidence(branch);
  for (const HostBundles& host : BundlesByHost(inventory_)) {
    for (const Dating& date_of : datings) KeepBundles(host, date_of);
    KeepBundlesWhole(host);
  }
  KeepDrills();
  KeepSharedRollUps();
  for (const Branch& branch : branches_) CheckPromise(branch);
  return Result();
}

}  // namespace

RetentionPlan Retain(Time now, const Inventory& inventory, const RetentionPolicy& policy) {
  return Retainer(now, inventory, policy).Run();
}

}  // namespace catalog
