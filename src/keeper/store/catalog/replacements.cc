#include "catalog/replacements.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "catalog/breaks.h"
#include "catalog/plan.h"

namespace catalog {
namespace {

const Object* NextOrNewest(const std::vector<const Object*>& snapshots, const Object& object) {
  const auto next = std::ranges::find_if(snapshots, [&](const Object* one) {
    return one->timeline == object.timeline && one->last_revision >= object.last_revision;
  });
  return next != snapshots.end() ? *next : snapshots.back();
}

}  // namespace

Replacements::Replacements(const Inventory& inventory, const RetentionPlan& plan)
    : hosts_(BundlesByHost(inventory)) {
  for (const Kept& keep : plan.keeps) kept_.insert(keep.object);
  const Suspects suspects(inventory);
  const auto goes = [&](const Object* object) { return !kept_.contains(object); };
  for (const Timeline& timeline : TimelinesOf(inventory)) {
    Parts parts = PartsOf(inventory, timeline);
    std::erase_if(parts.fulls, goes);
    std::erase_if(parts.segments, goes);
    for (const Object* snapshot : parts.fulls) {
      snapshots_.push_back(snapshot);
      if (!suspects.MayBeWrong(*snapshot)) sound_snapshots_.push_back(snapshot);
    }
    std::vector<Range> archived = Archived(parts.segments);
    staying_[timeline] = {.parts = std::move(parts), .archived = std::move(archived)};
  }
}

std::vector<const Object*> Replacements::OfBundle(const Object& bundle) const {
  // One that is damaged or pruned already is in no host's list.
  const auto own = std::ranges::find_if(hosts_, [&](const HostBundles& host) {
    return std::ranges::any_of(host.all,
                               [&](const Object* one) { return one->writer == bundle.writer; });
  });
  const auto host =
      own != hosts_.end() ? own : std::ranges::find_if(hosts_, [&](const HostBundles& one) {
        return !bundle.host->empty() && one.all.back()->host == bundle.host;
      });
  if (host == hosts_.end()) return {};

  // Those that stay: the later ones first, then the earlier ones, each the nearest first.
  std::vector<const Object*> staying;
  std::ranges::copy_if(host->all, std::back_inserter(staying),
                       [&](const Object* one) { return kept_.contains(one); });
  const auto earlier = std::stable_partition(
      staying.begin(), staying.end(),
      [&](const Object* one) { return one->last_seen.to >= bundle.last_seen.to; });
  std::reverse(earlier, staying.end());

  std::vector<const Object*> found;
  KeyNames keys = *bundle.encryptions;
  bool whole = false;
  for (const Object* one : staying) {
    KeyNames left = KeysNotIn(*one, keys);
    if (found.empty() || left != keys || (!whole && host->Whole(one))) found.push_back(one);
    keys = std::move(left);
    whole = whole || host->Whole(one);
  }
  return found;
}

std::vector<const Object*> Replacements::Of(const Object& object) const {
  if (object.kind == Kind::kDrill) return {};
  if (object.kind == Kind::kBundle) return OfBundle(object);

  if (snapshots_.empty()) return {};
  std::vector<const Object*> found = {NextOrNewest(snapshots_, object)};
  const auto add = [&](const Object* snapshot) {
    if (std::ranges::count(found, snapshot) == 0) found.push_back(snapshot);
  };
  if (!sound_snapshots_.empty()) add(NextOrNewest(sound_snapshots_, object));
  const auto staying = staying_.find(object.timeline);
  if (object.kind != Kind::kFull || staying == staying_.end()) return found;

  const Parts& parts = staying->second.parts;
  const int64_t revision = object.last_revision;
  const Object* const base = ChooseBase(parts, staying->second.archived, revision);
  if (base == nullptr) return found;
  add(base);
  if (base->last_revision >= revision) return found;
  for (const Piece& piece : Cover(parts.segments, {base->last_revision + 1, revision})) {
    found.push_back(piece.segment);
  }
  return found;
}

std::vector<const Object*> Replacements::MovedOutOf(const Object& roll_up) const {
  const auto staying = staying_.find(roll_up.timeline);
  if (roll_up.kind != Kind::kRollUp || staying == staying_.end()) return {};
  std::vector<const Object*> moved;
  for (const Object* segment : staying->second.parts.segments) {
    if (segment->rewrapped.has_value() && roll_up.first_revision <= segment->first_revision &&
        segment->last_revision <= roll_up.last_revision)
      moved.push_back(segment);
  }
  return moved;
}

}  // namespace catalog
