#include "catalog/recordings.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <unordered_map>
#include <utility>

#include "catalog/coverage.h"
#include "catalog/timetable.h"

namespace catalog {
namespace {

bool EndsContradict(const std::vector<const Object*>& segments) {
  std::unordered_map<int64_t, uint64_t> states;
  const auto differs = [&](int64_t revision, uint64_t state) {
    return state != 0 && states.try_emplace(revision, state).first->second != state;
  };
  return std::ranges::any_of(segments, [&](const Object* segment) {
    return differs(segment->first_revision - 1, segment->state_before) ||
           differs(segment->last_revision, segment->state);
  });
}

}  // namespace

Time BeganAt(const Object& object) {
  return object.kind == Kind::kFull ? SeenOf(object).to : object.first_seen.to;
}

int64_t Recording::Oldest() const { return IsSnapshot() ? RangeOf(front()).first : first; }
Time Recording::BeganAt() const { return catalog::BeganAt(front()); }
Time Recording::EndedAt() const { return SeenOf(back()).to; }
bool Recording::WasWatching(Time time) const {
  return front().run != 0 && BeganAt() <= time && time < EndedAt();
}

const Object& Recording::ObjectOf(int64_t revision) const {
  return **std::ranges::lower_bound(objects, revision, {}, &Object::last_revision);
}

std::vector<Recording> RecordingsOf(const Parts& parts) {
  std::vector<Recording> all;
  for (const Object* snapshot : parts.fulls)
    all.push_back({{snapshot}, snapshot->last_revision, snapshot->last_revision});

  std::map<std::pair<uint64_t, std::string>, size_t> open;
  for (const Object* segment : parts.segments) {
    const auto [at, is_new] =
        open.try_emplace({segment->run, segment->run == 0 ? *segment->writer : ""}, all.size());
    if (is_new || all[at->second].last + 1 < segment->first_revision) {
      at->second = all.size();
      all.push_back({{segment}, segment->first_revision - 1, segment->last_revision});
    } else if (Recording& run = all[at->second]; segment->last_revision > run.last) {
      run.objects.push_back(segment);
      run.last = segment->last_revision;
    }
  }
  return all;
}

uint64_t StateInCatalog(const Inventory& inventory, const Object& object, int64_t revision) {
  if (revision == object.last_revision) return object.state;
  const auto passed = std::ranges::find(object.passed, revision, &State::revision);
  if (passed != object.passed.end()) return passed->digest;
  if (object.kind != Kind::kSegment || object.run == 0) return 0;
  if (revision == object.first_revision - 1) return object.state_before;
  return inventory.Witnessed(object.run, revision);
}

int64_t NewestProven(const Parts& parts, int64_t revision) {
  int64_t newest = parts.fulls.empty() ? 0 : parts.fulls.back()->last_revision;
  for (const Object* segment : parts.segments) {
    if (segment->first_revision - 1 > revision) break;
    if (!AwaitsProof(*segment)) newest = std::max(newest, segment->last_revision);
  }
  return std::min(newest, revision);
}

std::set<std::string> RedundantLosses(const Inventory& inventory) {
  std::map<Timeline, std::vector<const Object*>> lost;
  for (const Object& o : inventory.objects) {
    if (o.kind == Kind::kSegment && !o.pruned && !o.damaged.empty() && !Usable(o))
      lost[o.timeline].push_back(&o);
  }
  std::set<std::string> names;
  for (const auto& [timeline, segments] : lost) {
    Parts parts = PartsOf(inventory, timeline);
    std::erase_if(parts.segments, [](const Object* segment) { return AwaitsProof(*segment); });
    const std::vector<Range> archived = Archived(parts.segments);
    parts.segments.insert(parts.segments.end(), segments.begin(), segments.end());
    if (EndsContradict(parts.segments)) continue;
    for (const Object* segment : segments) {
      if (Covers(archived, {segment->first_revision, segment->last_revision}))
        names.insert(segment->name);
    }
  }
  return names;
}

std::string RevisionText(int64_t revision, uint64_t state) {
  return state == 0 ? std::to_string(revision) : fmt::format("{}@{:016x}", revision, state);
}

}  // namespace catalog
