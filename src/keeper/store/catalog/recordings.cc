#include "catalog/recordings.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <unordered_map>
#include <utility>

#include "catalog/coverage.h"

namespace catalog {

const Object& Recording::ObjectOf(int64_t revision) const {
  return **std::ranges::lower_bound(objects, revision, {}, &Object::last_revision);
}

std::vector<Recording> RecordingsOf(const Parts& parts) {
  std::vector<Recording> all;
  for (const Object* snapshot : parts.fulls)
    all.push_back({{snapshot}, snapshot->last_revision, snapshot->last_revision});

  std::map<std::pair<uint64_t, std::string>, size_t> open;
  for (const Object* segment : parts.segments) {
    const auto [at, is_new] = open.try_emplace({segment->run, *segment->writer}, all.size());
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

std::optional<int64_t> NewestContested(const Parts& parts) {
  std::unordered_map<int64_t, uint64_t> states;
  std::optional<int64_t> newest;
  const auto add = [&](int64_t revision, uint64_t state) {
    if (state != 0 && states.try_emplace(revision, state).first->second != state)
      newest = std::max(newest.value_or(0), revision);
  };
  for (const Object* snapshot : parts.fulls) {
    if (snapshot->suspect.empty()) add(snapshot->last_revision, snapshot->state);
  }
  for (const Object* segment : parts.segments) {
    add(segment->first_revision - 1, segment->state_before);
    add(segment->last_revision, segment->state);
  }
  return newest;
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
    if (NewestContested(parts).has_value()) continue;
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
