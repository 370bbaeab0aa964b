#include "catalog/replacements.h"

#include <algorithm>
#include <unordered_set>
#include <utility>

#include "catalog/plan.h"

namespace catalog {

Replacements::Replacements(const Inventory& inventory, const RetentionPlan& plan) {
  std::unordered_set<const Object*> kept;
  for (const Kept& keep : plan.keeps) {
    kept.insert(keep.object);
    if (keep.object->kind == Kind::kBundle && Usable(*keep.object)) bundles_.push_back(keep.object);
  }
  std::stable_sort(bundles_.begin(), bundles_.end(), [](const Object* a, const Object* b) {
    return a->last_seen.to < b->last_seen.to;
  });

  const auto goes = [&](const Object* object) { return !kept.contains(object); };
  for (const Timeline& timeline : TimelinesOf(inventory)) {
    Parts parts = PartsOf(inventory, timeline);
    std::erase_if(parts.fulls, goes);
    std::erase_if(parts.segments, goes);
    if (!parts.fulls.empty()) newest_snapshot_ = parts.fulls.back();
    std::vector<Range> archived = Archived(parts.segments);
    staying_[timeline] = {.parts = std::move(parts), .archived = std::move(archived)};
  }
}

std::vector<const Object*> Replacements::Of(const Object& object) const {
  if (object.kind == Kind::kDrill) return {};
  if (object.kind == Kind::kBundle) {
    const auto next = std::find_if(bundles_.begin(), bundles_.end(), [&](const Object* bundle) {
      return bundle->writer == object.writer && bundle->last_seen.to >= object.last_seen.to;
    });
    if (next == bundles_.end()) return {};
    return {*next};
  }

  const auto staying = staying_.find(object.timeline);
  if (newest_snapshot_ == nullptr) return {};
  if (staying == staying_.end()) return {newest_snapshot_};
  const Parts& parts = staying->second.parts;
  const int64_t revision = object.last_revision;
  const auto next = std::find_if(parts.fulls.begin(), parts.fulls.end(), [&](const Object* full) {
    return full->last_revision >= revision;
  });
  std::vector<const Object*> found = {next != parts.fulls.end() ? *next : newest_snapshot_};
  if (object.kind != Kind::kFull) return found;

  const Object* const base = ChooseBase(parts, staying->second.archived, revision);
  if (base == nullptr) return found;
  if (base != found[0]) found.push_back(base);
  if (base->last_revision >= revision) return found;
  for (const Piece& piece : Cover(parts.segments, {base->last_revision + 1, revision})) {
    found.push_back(piece.segment);
  }
  return found;
}

}  // namespace catalog
