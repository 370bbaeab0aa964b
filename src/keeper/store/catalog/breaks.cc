#include "catalog/breaks.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "catalog/coverage.h"
#include "catalog/plan.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"

namespace catalog {
namespace {

bool TakenBefore(const Object* a, const Object* b) {
  return std::pair(a->last_revision, a->last_seen.to) <
         std::pair(b->last_revision, b->last_seen.to);
}

// Oldest first.
std::vector<const Object*> SnapshotsOf(const Inventory& inventory, const Timeline& timeline) {
  std::vector<const Object*> snapshots;
  for (const Object& object : inventory.objects) {
    if (object.kind == Kind::kFull && !object.pruned && object.timeline == timeline) {
      snapshots.push_back(&object);
    }
  }
  std::stable_sort(snapshots.begin(), snapshots.end(), TakenBefore);
  return snapshots;
}

// Where a timeline turned suspect.
struct Turn {
  const Object* last_good = nullptr;      // the newest usable snapshot before `first_suspect`
  const Object* first_suspect = nullptr;  // null: it never did
};
Turn TurnOf(const Inventory& inventory, const Timeline& timeline) {
  Turn turn;
  for (const Object* snapshot : SnapshotsOf(inventory, timeline)) {
    if (IsDistrusted(*snapshot)) continue;
    if (!snapshot->suspect.empty()) {
      turn.first_suspect = snapshot;
      break;
    }
    if (Usable(*snapshot)) turn.last_good = snapshot;
  }
  return turn;
}

// Whether nothing that makes a timeline suspect speaks against its archive. A salvage leaves a gap
// in the revisions, at which the archive ends.
bool ArchiveIsSound(const Inventory& inventory, const Timeline& timeline) {
  return std::ranges::all_of(SnapshotsOf(inventory, timeline), [](const Object* snapshot) {
    const SuspicionCause parsed = snapshot->Cause();
    if (const auto* dispute = std::get_if<cause::Dispute>(&parsed)) return !dispute->with_archive;
    return snapshot
        ->HasCause<cause::None, cause::Distrusted, cause::CorruptSource, cause::Salvage>();
  });
}

// After a loss of keys, the archive between the good snapshot and the suspect one holds the loss
// somewhere, so it is not taken for good. One member's wrong value does not spoil it.
std::optional<GoodPoint> LastGoodOf(const Inventory& inventory, const Timeline& timeline) {
  const Turn turn = TurnOf(inventory, timeline);
  if (turn.last_good == nullptr) return std::nullopt;
  GoodPoint good{timeline, turn.last_good->last_revision, turn.last_good->last_seen.to};
  if (turn.first_suspect == nullptr) {
    const std::vector<Window> windows = FindWindows(inventory, timeline).windows;
    if (windows.empty()) return std::nullopt;
    good = {timeline, windows.back().last_revision, windows.back().to};
  } else if (ArchiveIsSound(inventory, timeline)) {
    const int64_t reach =
        Restorable({&turn.last_good, 1}, Archived(PartsOf(inventory, timeline).segments))
            .back()
            .last;
    if (reach > good.revision)
      good = {timeline, reach, Timetable(inventory, timeline).Of(reach).to};
  }
  // Nothing was ever written to a database at revision 1.
  return good.revision > 1 ? std::optional(good) : std::nullopt;
}

std::string SuspectSnapshotText(const Object& snapshot) {
  return fmt::format("the snapshot at revision {} is suspect: {}", snapshot.last_revision,
                     snapshot.suspect);
}

bool Disputes(const Object& disputed, const Object& other) {
  const SuspicionCause parsed = disputed.Cause();
  const auto* dispute = std::get_if<cause::Dispute>(&parsed);
  if (dispute == nullptr) return false;
  if (dispute->with_snapshot == other.name ||
      std::ranges::count(other.former_names, dispute->with_snapshot) > 0) {
    return true;
  }
  // The other snapshots of that member were compared only with each other, so they have its value.
  return dispute->with_member != 0 && dispute->with_member == other.member_id &&
         other.timeline == disputed.timeline && other.last_revision >= dispute->revision &&
         !other.Proven();
}

// Empty: a restore of the revision begins with a snapshot that no member contradicts, or with none.
std::string WhyBaseIsDistrusted(const Inventory& inventory, const Timeline& timeline,
                                int64_t revision) {
  const auto disagrees = [](const Object& o) { return IsDistrusted(o) || IsDisputed(o); };
  if (std::ranges::none_of(inventory.objects, disagrees)) return "";
  const Parts parts = PartsOf(inventory, timeline);
  const Object* base = ChooseBase(parts, Archived(parts.segments), revision);
  if (base == nullptr) return "";
  if (IsDistrusted(*base)) return SuspectSnapshotText(*base);
  for (const Object* other : SnapshotsOf(inventory, timeline)) {
    if (Disputes(*other, *base)) return SuspectSnapshotText(*other);
  }
  return "";
}

}  // namespace

bool IsDisputed(const Object& snapshot) {
  return !snapshot.suspect.empty() && snapshot.HasCause<cause::Dispute, cause::CorruptSource>();
}

std::vector<const Object*> EvidenceAgainst(const Inventory& inventory, const Timeline& timeline,
                                           const std::function<bool(const Object&)>& stays) {
  const Turn turn = TurnOf(inventory, timeline);
  if (turn.first_suspect == nullptr) return {};
  std::vector<const Object*> evidence;
  const auto follows = [&](const Object& o) {
    if (o.timeline != timeline || o.pruned || !stays(o)) return false;
    if (o.kind == Kind::kFull) return !TakenBefore(&o, turn.first_suspect);
    return o.kind == Kind::kSegment &&
           (turn.last_good == nullptr || o.last_revision > turn.last_good->last_revision);
  };
  if (std::ranges::any_of(inventory.objects, follows)) evidence.push_back(turn.first_suspect);

  const std::vector<const Object*> snapshots = SnapshotsOf(inventory, timeline);
  for (const Object* accused : snapshots) {
    if (!accused->suspect.empty() || !stays(*accused)) continue;
    const auto accuser = std::ranges::find_if(
        snapshots, [&](const Object* other) { return Disputes(*other, *accused); });
    if (accuser != snapshots.end()) evidence.push_back(*accuser);
  }
  return evidence;
}

std::vector<Acceptance> Accept(const Inventory& inventory, const Alarm& alarm) {
  std::vector<Acceptance> accepted;
  if (alarm.suspects.empty()) return accepted;
  for (const Object* snapshot : SnapshotsOf(inventory, alarm.suspects.front()->timeline)) {
    if (IsDistrusted(*snapshot)) continue;
    const auto involves = [snapshot](const Object* disputed) {
      return Disputes(*disputed, *snapshot) ||
             (IsDisputed(*disputed) && TakenBefore(disputed, snapshot) && !snapshot->Proven());
    };
    const auto dispute = IsDisputed(*snapshot) ? std::ranges::find(alarm.suspects, snapshot)
                                               : std::ranges::find_if(alarm.suspects, involves);
    if (dispute != alarm.suspects.end()) {
      accepted.push_back({snapshot, std::string(kDistrusted) + (*dispute)->suspect});
    } else if (!snapshot->suspect.empty()) {
      accepted.push_back({snapshot, ""});
    }
  }
  return accepted;
}

std::optional<Alarm> FindAlarm(const Inventory& inventory) {
  const std::vector<Timeline> timelines = TimelinesOf(inventory);
  if (timelines.empty()) return std::nullopt;
  Alarm alarm{.suspects = SnapshotsOf(inventory, timelines.back())};
  const bool has_snapshot = !alarm.suspects.empty();
  std::erase_if(alarm.suspects, [](const Object* snapshot) {
    return snapshot->suspect.empty() || IsDistrusted(*snapshot);
  });
  if (has_snapshot && alarm.suspects.empty()) return std::nullopt;

  for (size_t i = timelines.size(); i-- > 0 && !alarm.last_good.has_value();) {
    alarm.last_good = LastGoodOf(inventory, timelines[i]);
  }
  if (has_snapshot) {
    alarm.why = SuspectSnapshotText(*alarm.suspects.front());
    const std::optional<GoodPoint>& good = alarm.last_good;
    if (good.has_value() && !WhyBaseIsDistrusted(inventory, good->timeline, good->revision).empty())
      alarm.why += "; the last good point builds on a snapshot that may be the wrong one";
    return alarm;
  }
  if (!alarm.last_good.has_value()) return std::nullopt;  // there is nothing to lose yet
  alarm.why = fmt::format(
      "the cluster is suspect: its history broke, and the new timeline {} has no snapshot yet",
      timelines.back().Name());
  return alarm;
}

Suspects::Suspects(const Inventory& inventory) {
  for (const Object& o : inventory.objects) {
    if (o.kind == Kind::kFull && !o.pruned && !o.suspect.empty() && !IsDistrusted(o))
      unaccepted_.push_back(&o);
  }
  std::ranges::stable_sort(unaccepted_, TakenBefore);
  for (const Object* snapshot : unaccepted_) first_.emplace(snapshot->timeline, snapshot);
}

bool Suspects::Has(const Object& object) const {
  if (!object.suspect.empty()) return true;
  const auto first = first_.find(object.timeline);
  return object.kind == Kind::kFull && first != first_.end() &&
         !TakenBefore(&object, first->second);
}

std::string Suspects::Why(const Object& object) const {
  if (!object.suspect.empty() || !Has(object)) return object.suspect;
  const Object& first = *first_.at(object.timeline);
  return fmt::format("it follows the suspect snapshot at revision {}: {}", first.last_revision,
                     first.suspect);
}

bool Suspects::MayBeWrong(const Object& snapshot) const {
  const auto disputes = [&](const Object* other) { return Disputes(*other, snapshot); };
  return Has(snapshot) || std::ranges::any_of(unaccepted_, disputes);
}

std::string WhySuspect(const Inventory& inventory, const Timeline& timeline, int64_t revision) {
  const Turn turn = TurnOf(inventory, timeline);
  if (turn.first_suspect == nullptr ||
      (turn.last_good != nullptr && revision <= turn.last_good->last_revision)) {
    return WhyBaseIsDistrusted(inventory, timeline, revision);
  }
  return SuspectSnapshotText(*turn.first_suspect);
}

std::string RestoreMark(uint64_t cluster_id, const Timeline& replaces) {
  return fmt::format("{:016x} replaces {}", cluster_id, replaces.Name());
}

std::string JudgeBreak(const Break& history_break, uint64_t cluster_id, std::string_view mark) {
  for (size_t i = history_break.earlier.size(); i-- > 0;) {
    const Timeline& timeline = history_break.earlier[i];
    if (mark == RestoreMark(cluster_id, timeline)) return "";
    // This cluster has run before: a mark from before that run was used up by it.
    if (timeline.cluster_id == cluster_id) break;
  }
  return std::string(kHistoryBroke) + history_break.why;
}

bool IsUnaccepted(const Inventory& inventory, const Timeline& timeline) {
  const std::vector<const Object*> snapshots = SnapshotsOf(inventory, timeline);
  // Only the first snapshot after a break is marked. Those that follow it vouch for nothing.
  const auto broken = std::ranges::find_if(snapshots, [](const Object* snapshot) {
    return !snapshot->suspect.empty() && !IsDistrusted(*snapshot) && !IsDisputed(*snapshot);
  });
  return std::ranges::none_of(snapshots, [&](const Object* snapshot) {
    return (snapshot->suspect.empty() || IsDistrusted(*snapshot)) &&
           (broken == snapshots.end() || snapshot->last_revision < (*broken)->last_revision);
  });
}

std::set<std::string> OutlivedBy(const Inventory& inventory, const Timeline& timeline) {
  std::set<std::string> names;
  for (const Object& o : inventory.objects) {
    if (o.timeline == timeline) names.insert(o.outlives.begin(), o.outlives.end());
  }
  return names;
}

void PutOutlivedTimelinesFirst(Inventory* inventory) {
  std::vector<Timeline>& order = inventory->timelines;
  // The oldest comes last, so it has the last word.
  const std::vector<Timeline> newest_first(order.rbegin(), order.rend());
  for (size_t i = 1; i < newest_first.size(); ++i) {
    const std::set<std::string> outlived = OutlivedBy(*inventory, newest_first[i]);
    std::stable_partition(std::ranges::find(order, newest_first[i]), order.end(),
                          [&](const Timeline& other) { return outlived.contains(other.Name()); });
  }
}

const Object* NewestSnapshot(const Inventory& inventory, const Timeline& timeline,
                             const std::set<std::string>& except) {
  std::vector<const Object*> snapshots = SnapshotsOf(inventory, timeline);
  std::erase_if(snapshots, [&](const Object* one) { return except.contains(one->name); });
  return snapshots.empty() ? nullptr : snapshots.back();
}

}  // namespace catalog
