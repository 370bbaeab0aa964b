#include "catalog/histories.h"

#include <algorithm>
#include <utility>

#include "catalog/breaks.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"

namespace catalog {
namespace {

bool IsOfDispute(const Object* snapshot) {
  return IsDisputed(*snapshot) || IsDistrusted(*snapshot);
}

// A keeper compares each snapshot with its own run.
bool WasTakenDuring(const Recording& snapshot, const Recording& run) {
  return snapshot.IsSnapshot() && run.Spans(snapshot.last) &&
         run.front().writer == snapshot.front().writer && run.WasWatching(snapshot.EndedAt()) &&
         !AwaitsProof(run.back());
}

}  // namespace

Histories::Histories(const Inventory& inventory, const Timeline& timeline) : inventory_(inventory) {
  for (const Object& object : inventory.objects) {
    if (object.timeline == timeline && IsOfDispute(&object)) disputes_.push_back(&object);
  }
  Parts parts = PartsOf(inventory, timeline);
  std::erase_if(parts.fulls, IsOfDispute);
  recordings_ = RecordingsOf(parts);
  for (const Recording& one : recordings_) {
    if (one.back().state != 0) Meet(one);
  }
  std::ranges::stable_sort(open_, {}, [](const Meeting& one) { return one.other->IsSnapshot(); });
  ForgetSettled();
}

void Histories::Meet(const Recording& ended) {
  // Runs first: they continue a snapshot for longer than the next snapshot does.
  for (auto other = recordings_.rbegin(); other != recordings_.rend(); ++other) {
    if (&*other == &ended || !other->Holds(ended.last)) continue;
    const Object& object = other->ObjectOf(ended.last);
    uint64_t found = StateInCatalog(inventory_, object, ended.last);
    if (found == 0 && WasTakenDuring(ended, *other)) found = ended.back().state;
    if (found != 0 || object.state != 0) Judge({&ended, &*other}, found);
    if (next_.contains(&ended)) return;
  }
}

void Histories::Judge(const Meeting& meeting, uint64_t found) {
  const auto [ended, other] = meeting;
  if (found == 0) {
    open_.push_back(meeting);
  } else if (found != ended->back().state) {
    forks_.push_back(meeting);
  } else if (std::pair(other->last, other) > std::pair(ended->last, ended)) {
    next_[ended] = other;
  }
}

void Histories::Compare(absl::FunctionRef<uint64_t(const Recording&, int64_t)> look_up) {
  for (const Meeting& meeting : std::exchange(open_, {})) {
    if (next_.contains(meeting.ended)) continue;
    if (meeting.other->IsSnapshot() && !StandsAlone(*meeting.other, meeting.revision())) continue;
    Judge(meeting, look_up(*meeting.other, meeting.revision()));
  }
  ForgetSettled();
}

// What differs from a recording that goes on differs from its successor too, or has met it again.
void Histories::ForgetSettled() {
  std::erase_if(forks_, [&](const Meeting& one) { return next_.contains(one.ended); });
  std::erase_if(open_, [&](const Meeting& one) {
    return next_.contains(one.ended) ||
           (one.other->IsSnapshot() && !StandsAlone(*one.other, one.revision()));
  });
}

const Recording& Histories::EndOf(const Recording& one) const {
  const Recording* end = &one;
  while (next_.contains(end)) end = next_.at(end);
  return *end;
}

bool Histories::StandsAlone(const Recording& snapshot, int64_t revision) const {
  const auto next = next_.find(&snapshot);
  return std::ranges::none_of(recordings_, [&](const Recording& other) {
    if (&other == &snapshot || !other.Holds(revision) || other.back().state == 0) return false;
    if (!other.IsSnapshot()) {
      const Object& segment = other.ObjectOf(revision);
      if (segment.state_before == 0 && StateInCatalog(inventory_, segment, revision) == 0)
        return false;
      if (next != next_.end() && next->second == &other) return true;
    }
    // Of two equal snapshots, the first one is read.
    return std::pair(other.last, &other) < std::pair(snapshot.last, &snapshot) &&
           StateInCatalog(inventory_, snapshot.front(), other.last) == other.back().state;
  });
}

const Object* Histories::DisputeOf(const Meeting& meeting) const {
  // A run that has since agreed with a proven snapshot had no wrong value from there on.
  const auto may_be_wrong = [&](const Recording& side, Time disputed_at) {
    const auto clears = [&](const Recording& one) {
      return one.IsSnapshot() && one.front().Proven() && one.EndedAt() > disputed_at &&
             one.last <= meeting.revision() && side.Spans(one.last) &&
             (WasTakenDuring(one, side) || &EndOf(one) == &EndOf(side));
    };
    return side.BeganAt() <= disputed_at && std::ranges::none_of(recordings_, clears);
  };
  const auto found = std::ranges::find_if(disputes_, [&](const Object* snapshot) {
    const Time at = SeenOf(*snapshot).to;
    return !snapshot->pruned &&
           (may_be_wrong(*meeting.ended, at) || may_be_wrong(*meeting.other, at));
  });
  return found == disputes_.end() ? nullptr : *found;
}

const Meeting* Histories::UnexplainedFork() const {
  const auto found =
      std::ranges::find_if(forks_, [&](const Meeting& fork) { return DisputeOf(fork) == nullptr; });
  return found == forks_.end() ? nullptr : &*found;
}

}  // namespace catalog
