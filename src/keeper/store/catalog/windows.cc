#include "catalog/windows.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "absl/functional/function_ref.h"
#include "catalog/breaks.h"
#include "catalog/coverage.h"
#include "catalog/timetable.h"

namespace catalog {
namespace {

bool Overlaps(const Range& range, int64_t first, int64_t last) {
  return first <= range.last && last >= range.first;
}

bool BeginsBefore(const Object* a, const Object* b) {
  return a->first_revision < b->first_revision;
}

// Finds in a list of segments, sorted by their first revisions, where those begin that reach to a
// revision.
class Reach {
 public:
  explicit Reach(std::span<const Object* const> segments) : segments_(segments) {
    ends_.reserve(segments.size());
    for (const Object* segment : segments) {
      ends_.push_back(std::max(ends_.empty() ? 0 : ends_.back(), segment->last_revision));
    }
  }
  // All that hold the revision or a later one, and perhaps others.
  std::span<const Object* const> From(int64_t revision) const {
    const auto first = std::lower_bound(ends_.begin(), ends_.end(), revision);
    return segments_.subspan(static_cast<size_t>(first - ends_.begin()));
  }

 private:
  std::span<const Object* const> segments_;
  std::vector<int64_t> ends_;  // the last revision of each and of those before it
};

// Events of the pieces, those of a partly used segment in proportion.
uint64_t CountEvents(const std::vector<Piece>& pieces) {
  uint64_t events = 0;
  for (const Piece& piece : pieces) {
    const Object& segment = *piece.segment;
    const unsigned __int128 taken = static_cast<uint64_t>(piece.last - piece.first) + 1;
    const uint64_t whole =
        static_cast<uint64_t>(segment.last_revision - segment.first_revision) + 1;
    events += static_cast<uint64_t>((segment.events * taken + whole / 2) / whole);
  }
  return events;
}

Window MakeWindow(const Range& range, const Parts& parts, const Reach& reach,
                  const Timetable& times, const Suspects& suspects) {
  Window window{.first_revision = range.first, .last_revision = range.last};
  window.from = times.Of(range.first).to;
  const Seen last = times.Of(range.last);
  // The window lasts until the first revision outside of it may have come, or until now.
  window.to = range.last == times.newest_revision()
                  ? times.end().value_or(last.to)
                  : std::max(last.to, times.Of(range.last + 1).from);
  // A clock that was set back may have seen its beginning later than its end.
  window.from = std::min(window.from, window.to);
  window.events = CountEvents(Cover(reach.From(range.first), range));
  for (const Object* full : parts.fulls) {
    if (!Overlaps(range, full->last_revision, full->last_revision)) continue;
    ++window.fulls;
    if (suspects.Has(*full)) ++window.suspect_fulls;
  }
  return window;
}

// The fulls and segments of a timeline, whatever became of them, by the revisions that they hold.
class ByRevision {
 public:
  ByRevision(const Inventory& inventory, const Timeline& timeline) {
    for (const Object& object : inventory.objects) {
      if (object.timeline != timeline) continue;
      if (object.kind == Kind::kFull) fulls_.push_back(&object);
      if (object.kind == Kind::kSegment) segments_.push_back(&object);
    }
    std::stable_sort(segments_.begin(), segments_.end(), BeginsBefore);
    reach_.emplace(segments_);
  }

  // Calls `visit` for all that hold any revision of the range.
  void ForEachIn(const Range& range, absl::FunctionRef<void(const Object&)> visit) const {
    for (const Object* full : fulls_) {
      if (Overlaps(range, RangeOf(*full).first, full->last_revision)) visit(*full);
    }
    for (const Object* segment : reach_->From(range.first)) {
      if (segment->first_revision > range.last) break;
      if (segment->last_revision >= range.first) visit(*segment);
    }
  }

 private:
  std::vector<const Object*> fulls_;
  std::vector<const Object*> segments_;
  std::optional<Reach> reach_;
};

// Why revisions that nobody recorded as lost cannot be restored.
std::string ReasonOf(const Range& range, const ByRevision& objects, int64_t pruned_up_to) {
  std::string damaged;
  size_t damaged_count = 0;
  bool unconnected = false;
  bool pruned = range.first <= pruned_up_to;
  objects.ForEachIn(range, [&](const Object& object) {
    if (object.pruned) {
      pruned = true;
    } else if (Usable(object)) {
      unconnected = true;
    } else if (damaged_count++ == 0) {
      damaged = object.name;
    }
  });
  if (damaged_count == 1) return fmt::format("`{}` has no intact copy", damaged);
  if (damaged_count > 1) {
    return fmt::format("`{}` and {} more have no intact copy", damaged, damaged_count - 1);
  }
  if (unconnected) return "its segments do not connect to an earlier snapshot";
  if (pruned) return "pruned";
  return "no snapshot or segment covers it";
}

Gap MakeGap(const Range& range, const Inventory& inventory, const Timeline& timeline) {
  Gap gap{.first_revision = range.first, .last_revision = range.last};
  std::set<std::string> said;
  for (const Hole& hole : inventory.holes) {
    if (hole.timeline != timeline || !Overlaps(range, hole.first_revision, hole.last_revision)) {
      continue;
    }
    gap.from = gap.recorded ? std::min(gap.from, hole.from) : hole.from;
    gap.to = std::max(gap.to, hole.to);
    gap.recorded = true;
    if (said.insert(hole.why).second) gap.why += (gap.why.empty() ? "" : "; ") + hole.why;
  }
  return gap;
}

// What the objects that were not pruned would restore if all were whole and connected.
std::vector<Range> Stated(const Inventory& inventory, const Timeline& timeline) {
  std::vector<Range> ranges;
  for (const Object& object : inventory.objects) {
    if (object.timeline != timeline || object.pruned || !object.Available()) continue;
    const Range range = object.kind == Kind::kFull
                            ? RangeOf(object)
                            : Range{object.first_revision, object.last_revision};
    const bool data = object.kind == Kind::kFull || object.kind == Kind::kSegment;
    if (data && range.first >= 1 && range.first <= range.last) ranges.push_back(range);
  }
  return ranges;
}

// Times that the hole itself does not tell are those of the windows beside it.
void FillTimes(const std::vector<Window>& windows, Gap* gap) {
  const auto above = std::find_if(windows.begin(), windows.end(), [&](const Window& window) {
    return window.first_revision > gap->last_revision;
  });
  if (gap->from == Time(0) && above != windows.begin()) gap->from = std::prev(above)->to;
  if (gap->to == Time(0) && above != windows.end()) gap->to = above->from;
}

// Keepers that start together may give one history two names. One of them is left before its first
// snapshot, and its segments connect to nothing.
bool IsAbandonedNameOf(const Inventory& inventory, const Timeline& left, const Timeline& other) {
  constexpr Time kStartedTogether = std::chrono::minutes(1);
  const auto is_its_snapshot = [&](const Object& o) {
    return o.kind == Kind::kFull && o.timeline == left;
  };
  if (left.cluster_id != other.cluster_id ||
      std::ranges::any_of(inventory.objects, is_its_snapshot))
    return false;
  const std::optional<Time> began = Timetable(inventory, left).begin();
  const std::optional<Time> other_began = Timetable(inventory, other).begin();
  return began && other_began && std::chrono::abs(*began - *other_began) < kStartedTogether;
}

void DropCoveredGaps(const std::vector<Window>& windows, std::vector<Gap>* gaps) {
  std::erase_if(*gaps, [&](const Gap& gap) {
    return std::ranges::any_of(windows, [&](const Window& window) {
      return window.first_revision <= gap.first_revision &&
             gap.last_revision <= window.last_revision;
    });
  });
}

}  // namespace

std::vector<Timeline> TimelinesOf(const Inventory& inventory) {
  const std::set<Timeline> listed(inventory.timelines.begin(), inventory.timelines.end());
  std::set<Timeline> unlisted;
  for (const Object& object : inventory.objects) {
    if (!listed.contains(object.timeline)) unlisted.insert(object.timeline);
  }
  std::vector<Timeline> all(unlisted.begin(), unlisted.end());
  all.insert(all.end(), inventory.timelines.begin(), inventory.timelines.end());
  return all;
}

Parts PartsOf(const Inventory& inventory, const Timeline& timeline) {
  Parts parts;
  bool disputed = false;
  for (const Object& object : inventory.objects) {
    if (object.timeline != timeline) continue;
    if (!object.suspect.empty() && IsDisputed(object)) disputed = true;
    if (!Usable(object)) continue;
    if (object.kind == Kind::kFull) parts.fulls.push_back(&object);
    if (object.kind == Kind::kSegment) parts.segments.push_back(&object);
  }
  std::stable_sort(parts.fulls.begin(), parts.fulls.end(), [](const Object* a, const Object* b) {
    return a->last_revision < b->last_revision;
  });
  std::stable_sort(parts.segments.begin(), parts.segments.end(), BeginsBefore);
  if (!disputed) return parts;

  const Suspects suspects(inventory);
  for (const Object* full : parts.fulls) {
    if (suspects.Has(*full) && !full->Proven()) parts.doubtful.push_back(full);
  }
  return parts;
}

TimelineWindows FindWindows(const Inventory& inventory, const Timeline& timeline) {
  TimelineWindows found{.timeline = timeline};
  const Parts parts = PartsOf(inventory, timeline);
  const Timetable times(inventory, timeline);
  const std::vector<Range> ranges = Restorable(parts.fulls, Archived(parts.segments));
  const Reach reach(parts.segments);
  const Suspects suspects(inventory);
  for (const Range& range : ranges) {
    found.windows.push_back(MakeWindow(range, parts, reach, times, suspects));
  }

  std::vector<Range> lost = Stated(inventory, timeline);
  if (!ranges.empty()) lost.push_back({ranges.front().first, ranges.back().last});
  for (const Hole& hole : inventory.holes) {
    if (hole.timeline == timeline && hole.first_revision <= hole.last_revision) {
      lost.push_back({hole.first_revision, hole.last_revision});
    }
  }
  std::optional<ByRevision> objects;
  for (const Range& range : Subtract(Merge(lost), ranges)) {
    Gap& gap = found.holes.emplace_back(MakeGap(range, inventory, timeline));
    if (gap.why.empty()) {
      if (!objects.has_value()) objects.emplace(inventory, timeline);
      const auto up_to = inventory.pruned_up_to.find(timeline);
      gap.why =
          ReasonOf(range, *objects, up_to == inventory.pruned_up_to.end() ? 0 : up_to->second);
    }
    FillTimes(found.windows, &gap);
  }
  return found;
}

std::vector<TimelineWindows> FindWindows(const Inventory& inventory) {
  std::vector<TimelineWindows> all;
  for (const Timeline& timeline : TimelinesOf(inventory)) {
    all.push_back(FindWindows(inventory, timeline));
  }
  for (auto left = all.begin(); left != all.end(); ++left) {
    for (auto later = left + 1; later != all.end() && left->windows.empty() && !left->holes.empty();
         ++later) {
      if (IsAbandonedNameOf(inventory, left->timeline, later->timeline))
        DropCoveredGaps(later->windows, &left->holes);
    }
  }
  if (!all.empty()) all.back().living = true;
  return all;
}

}  // namespace catalog
