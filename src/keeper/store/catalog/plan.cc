#include "catalog/plan.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "catalog/recordings.h"
#include "catalog/timetable.h"

namespace catalog {
namespace {

using absl::StatusCode;

// One timeline, looked at once.
struct View {
  const Inventory& inventory;
  Timeline timeline;
  bool living = false;
  Timetable times;
  TimelineWindows windows;
  Parts parts;
  std::vector<Range> archived;
  std::optional<Time> as_of;
};

View Look(const Inventory& inventory, const Timeline& timeline, bool living, const Time* time) {
  View view{.inventory = inventory,
            .timeline = timeline,
            .living = living,
            .times = time == nullptr ? Timetable(inventory, timeline)
                                     : Timetable::AsOf(inventory, timeline, *time),
            .windows = FindWindows(inventory, timeline),
            .parts = PartsOf(inventory, timeline)};
  view.archived = Archived(view.parts.segments);
  return view;
}

absl::Status NothingToRestore(const Inventory& inventory) {
  if (const std::string flags = NewestPointFlags(inventory); !flags.empty()) {
    return base::MakeStatus(
        StatusCode::kNotFound,
        "this timeline of cluster `{}` has no intact snapshot; the newest restore point is {}",
        inventory.cluster, flags);
  }
  return base::MakeStatus(
      StatusCode::kNotFound,
      "nothing of cluster `{}` can be restored: no store has an intact snapshot",
      inventory.cluster);
}

const Window* WindowWith(const View& view, int64_t revision) {
  for (const Window& window : view.windows.windows) {
    if (window.first_revision <= revision && revision <= window.last_revision) return &window;
  }
  return nullptr;
}

InHole MakeInHole(const View& view, const Gap& gap, int64_t revision) {
  InHole in{.timeline = view.timeline, .revision = revision, .hole = gap};
  for (const Window& window : view.windows.windows) {
    if (window.last_revision < gap.first_revision) {
      in.below = {.revision = window.last_revision, .time = window.to};
    }
    if (window.first_revision > gap.last_revision && !in.above) {
      in.above = {.revision = window.first_revision, .time = window.from};
    }
  }
  return in;
}

void FindProof(const View& view, RestorePoint* point) {
  for (const Object* full : view.parts.fulls) {
    if (!full->Proven()) continue;
    for (const Proof& proof : full->proofs) {
      // A file's hash of itself compares with others, but proves nothing alone.
      if (proof.to > point->revision || proof.method == Proof::Method::kHashOfFile) continue;
      if (point->proven == nullptr || proof.to > point->proof.to ||
          (proof.to == point->proof.to && proof.at > point->proof.at)) {
        point->proven = full;
        point->proof = proof;
      }
    }
  }
}

void CountBytes(RestorePoint* point) {
  point->bytes_to_fetch = point->base->stored_bytes;
  for (const Piece& piece : point->segments) point->bytes_to_fetch += piece.segment->stored_bytes;
  const bool fetched = !point->segments.empty() && point->refine &&
                       point->segments.back().segment == point->refine->segment;
  if (point->refine && !fetched) point->bytes_to_fetch += point->refine->segment->stored_bytes;
}

enum class Standing { kSound, kDoubtful, kMarked };  // best first

Standing StandingOf(const Parts& parts, const Object* full) {
  if (!full->suspect.empty()) return Standing::kMarked;
  // They are in the order of `fulls`.
  const auto first =
      std::ranges::lower_bound(parts.doubtful, full->last_revision, {}, &Object::last_revision);
  const auto end =
      std::ranges::upper_bound(parts.doubtful, full->last_revision, {}, &Object::last_revision);
  return std::find(first, end, full) != end ? Standing::kDoubtful : Standing::kSound;
}

const Object* BaseOf(const View& view, int64_t revision) {
  const Object* any = ChooseBase(view.parts, view.archived, revision);
  if (!view.as_of.has_value()) return any;
  Parts candidates{.fulls = view.parts.fulls};
  std::erase_if(candidates.fulls, [&](const Object* full) {
    return SeenOf(*full).from > *view.as_of || StandingOf(view.parts, full) != Standing::kSound;
  });
  const Object* earlier = ChooseBase(candidates, view.archived, revision);
  return earlier != nullptr ? earlier : any;
}

// A keeper only sees that users or roles have changed since it last looked. So later ones may have
// been in force at `time`, unless it still saw those of `base` afterwards.
uint64_t RightsPossibleAt(const View& view, const Object& base, Time time) {
  uint64_t later = base.rights;
  const auto head = view.inventory.rights.find(view.timeline);
  if (head != view.inventory.rights.end() && head->second.rights != base.rights &&
      head->second.since > time) {
    later = head->second.rights;
  }
  for (const Object& o : view.inventory.objects) {
    if (o.timeline != view.timeline || o.rights == 0) continue;
    if (o.former_rights == base.rights && o.former_rights_until >= time) return base.rights;
    if (SeenOf(o).to < time) continue;
    if (o.rights == base.rights) return base.rights;
    if (o.former_rights != 0 || o.last_revision >= base.last_revision) later = o.rights;
  }
  return later;
}

// Those of the last snapshot at or below the revision; 0: unknown.
uint64_t RightsBelow(const View& view, int64_t revision) {
  uint64_t rights = 0;
  for (const Object* full : view.parts.fulls) {
    if (full->last_revision <= revision) rights = full->rights;
  }
  return rights;
}

// Users and roles change without a revision, so no segment need show it.
uint64_t RightsAt(const View& view, const RestorePoint& point) {
  if (point.base_is_above) return RightsBelow(view, point.revision);
  const Object& base = *point.base;
  uint64_t rights = base.rights;
  const auto consider = [&](const RightsSeen& seen) {
    // A lower number is from before the snapshot, or shows a revert after it.
    const bool follows = seen.rights > base.rights || seen.since > SeenOf(base).to;
    if (follows && seen.rights != 0 && seen.rights != base.rights &&
        base.last_revision <= seen.revision && seen.revision <= point.revision &&
        seen.since <= view.as_of.value_or(Time::max())) {
      rights = seen.rights;
    }
  };
  for (const Object& o : view.inventory.objects) {
    // An earlier snapshot has a higher number only if the cluster was reverted since.
    const bool earlier = o.writer == base.writer && SeenOf(o).to < SeenOf(base).from;
    if (o.kind == Kind::kFull && o.timeline == view.timeline && !earlier)
      consider({o.last_revision, o.rights, SeenOf(o).from});
  }
  const auto head = view.inventory.rights.find(view.timeline);
  if (head != view.inventory.rights.end()) consider(head->second);
  if (rights != base.rights || !view.as_of.has_value()) return rights;
  return RightsPossibleAt(view, base, *view.as_of);
}

// `revision` lies in a window.
RestorePoint MakePoint(const View& view, int64_t revision) {
  RestorePoint point{.timeline = view.timeline, .revision = revision, .possibly = revision};
  point.base = BaseOf(view, revision);
  CHECK(point.base != nullptr);
  point.base_is_above = point.base->last_revision > revision;
  if (point.base->last_revision < revision) {
    const Range range{.first = point.base->last_revision + 1, .last = revision};
    point.segments = Cover(view.parts.segments, range);
    CHECK(!point.segments.empty() && point.segments.back().last == revision);
  }
  point.seen = view.times.Of(revision);
  point.rights = RightsAt(view, point);
  point.revisions_after = view.times.newest_revision() - revision;
  const std::optional<Time> end = view.times.end();
  if (point.revisions_after > 0 && end && *end > point.seen.to) {
    point.time_after = *end - point.seen.to;
  }
  FindProof(view, &point);
  CountBytes(&point);
  return point;
}

absl::StatusOr<Found> FindRevision(const View& view, int64_t revision) {
  if (view.windows.windows.empty()) return NothingToRestore(view.inventory);
  if (WindowWith(view, revision) != nullptr) return MakePoint(view, revision);
  for (const Gap& gap : view.windows.holes) {
    if (gap.first_revision <= revision && revision <= gap.last_revision) {
      return MakeInHole(view, gap, revision);
    }
  }
  const Window& first = view.windows.windows.front();
  const Window& last = view.windows.windows.back();
  const std::string exists =
      fmt::format("{} ({}) to {} ({})", first.first_revision, TimeText(first.from),
                  last.last_revision, TimeText(last.to));
  if (revision < first.first_revision) {
    return base::MakeStatus(StatusCode::kOutOfRange,
                            "revision {} is older than the backups, which hold {}", revision,
                            exists);
  }
  if (revision <= view.times.newest_revision()) {
    return base::MakeStatus(StatusCode::kOutOfRange,
                            "revision {} was seen but is in no store yet; the backups hold {}",
                            revision, exists);
  }
  return base::MakeStatus(StatusCode::kOutOfRange,
                          "revision {} is newer than all that was seen of the cluster, {}; the "
                          "backups hold {}",
                          revision, view.times.newest_revision(), exists);
}

// The segment in which revisions above the point's may be found that were there by `time`.
void SetErrorBar(const View& view, Time time, RestorePoint* point) {
  point->possibly = view.times.PossiblyAt(time);
  point->shown_twice = view.times.ShownTwice(time);
  point->clocks_differ_by = view.times.clocks_differ_by();
  for (const Object* segment : view.parts.segments) {
    if (segment->first_revision > point->revision) break;
    if (view.times.Ignores(*segment)) continue;
    if (segment->last_revision <= point->revision || point->possibly <= point->revision) continue;
    const int64_t last = std::min(segment->last_revision, point->possibly);
    // A keeper that was catching up knows less of that time than one that was watching.
    const auto rank = [&](const Object* one, int64_t until) {
      return std::pair(one->first_seen.to <= time, until);
    };
    if (!point->refine || rank(segment, last) > rank(point->refine->segment, point->refine->last)) {
      point->refine = Piece{.segment = segment, .first = point->revision + 1, .last = last};
    }
  }
  CountBytes(point);
}

absl::StatusOr<Found> FindTime(const View& view, Time time) {
  const std::optional<Time> begin = view.times.begin();
  const std::optional<Time> end = view.times.end();
  if (!begin || !end || view.windows.windows.empty()) return NothingToRestore(view.inventory);
  if (time < *begin) {
    return base::MakeStatus(StatusCode::kOutOfRange, "{} is before the backups, which begin at {}",
                            TimeText(time), TimeText(*begin));
  }
  if (time > *end) {
    return base::MakeStatus(
        StatusCode::kOutOfRange, "{} is after {}, the last time covered{}", TimeText(time),
        TimeText(*end), view.living ? "" : fmt::format(" of timeline {}", view.timeline.Name()));
  }
  const int64_t revision = view.times.SurelyAt(time);
  const int64_t possibly = view.times.PossiblyAt(time);
  // Where the error bar reaches into a hole, what was there at that moment may be lost.
  for (const Gap& gap : view.windows.holes) {
    if (gap.last_revision > revision && gap.first_revision <= possibly) {
      return MakeInHole(view, gap, std::max(gap.first_revision, revision));
    }
  }
  absl::StatusOr<Found> found = FindRevision(view, revision);
  if (found.ok() && std::holds_alternative<RestorePoint>(*found)) {
    SetErrorBar(view, time, &std::get<RestorePoint>(*found));
  }
  return found;
}

// Whether `a` serves better than `b` at the same distance. Users, roles and leases change without
// a new revision, so the later snapshot comes first.
bool Better(const Object& a, const Object& b) {
  if (a.last_seen.to != b.last_seen.to) return a.last_seen.to > b.last_seen.to;
  if (a.Proven() != b.Proven()) return a.Proven();
  return a.stored_bytes < b.stored_bytes;
}

// Among the snapshots of one standing: the nearest below that connects, else the nearest above
// that holds the target.
const Object* Nearest(const Parts& parts, const std::vector<Range>& archived, int64_t target,
                      Standing standing) {
  const Object* below = nullptr;
  const Object* above = nullptr;
  for (const Object* full : parts.fulls) {
    if (StandingOf(parts, full) != standing) continue;
    const int64_t own = full->last_revision;
    if (own <= target) {
      const bool nearer = below == nullptr || own > below->last_revision || Better(*full, *below);
      if (nearer && (own == target || Covers(archived, {.first = own + 1, .last = target}))) {
        below = full;
      }
    } else if (full->compact_revision <= target) {
      if (above == nullptr || (own == above->last_revision && Better(*full, *above))) above = full;
    }
  }
  return below != nullptr ? below : above;
}

}  // namespace

std::string RestorePoint::Text() const {
  return RevisionText(revision, expected.contested ? expected.state : 0);
}

Timeline LivingAt(const Inventory& inventory, Time time) {
  const std::vector<Timeline> timelines = TimelinesOf(inventory);
  for (size_t i = timelines.size(); i-- > 1;) {
    const std::optional<Time> begin = Timetable(inventory, timelines[i]).begin();
    if (begin && *begin <= time) return timelines[i];
  }
  return timelines.front();
}

const Object* ChooseBase(const Parts& parts, const std::vector<Range>& archived, int64_t target) {
  if (target < 1) return nullptr;
  for (const Standing standing : {Standing::kSound, Standing::kDoubtful, Standing::kMarked}) {
    if (const Object* base = Nearest(parts, archived, target, standing)) return base;
  }
  return nullptr;
}

absl::StatusOr<Found> Find(const Inventory& inventory, const Target& target,
                           std::optional<Timeline> timeline, std::optional<Time> as_of) {
  const std::vector<Timeline> timelines = TimelinesOf(inventory);
  if (timelines.empty()) return NothingToRestore(inventory);
  if (timeline && std::find(timelines.begin(), timelines.end(), *timeline) == timelines.end()) {
    return base::MakeStatus(StatusCode::kNotFound, "cluster `{}` has no timeline {}",
                            inventory.cluster, timeline->Name());
  }
  const Time* time = std::get_if<Time>(&target);
  if (!timeline) {
    timeline = time != nullptr ? LivingAt(inventory, *time) : timelines.back();
  }
  View view = Look(inventory, *timeline, *timeline == timelines.back(), time);
  view.as_of = time != nullptr ? *time : as_of;
  if (time != nullptr) return FindTime(view, *time);
  if (const int64_t* revision = std::get_if<int64_t>(&target)) return FindRevision(view, *revision);
  if (view.windows.windows.empty()) return NothingToRestore(inventory);
  return MakePoint(view, view.windows.windows.back().last_revision);
}

std::string NewestPointFlags(const Inventory& inventory) {
  std::string flags;
  for (const TimelineWindows& one : FindWindows(inventory)) {
    if (one.windows.empty()) continue;
    flags =
        fmt::format("--timeline {} --to {}", one.timeline.Name(), one.windows.back().last_revision);
  }
  return flags;
}

int64_t NewestRevision(const Inventory& inventory) {
  int64_t newest = 0;
  for (const Object& object : inventory.objects) newest = std::max(newest, object.last_revision);
  for (const auto& [timeline, last] : inventory.pruned_up_to) newest = std::max(newest, last);
  for (const auto& [timeline, seen] : inventory.watched) newest = std::max(newest, seen.first);
  return newest;
}

}  // namespace catalog
