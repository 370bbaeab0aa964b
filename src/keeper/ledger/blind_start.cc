#include "ledger/blind_start.h"

#include <algorithm>
#include <string>
#include <tuple>
#include <vector>

#include "catalog/breaks.h"
#include "catalog/windows.h"

namespace ledger {
namespace {

bool HaveSameHashKv(const catalog::Object& a, const catalog::Object& b) {
  const auto hash_of = [](const catalog::Object& o) {
    return std::ranges::find(o.proofs, catalog::Proof::Method::kHashOfFile,
                             &catalog::Proof::method);
  };
  const auto one = hash_of(a), other = hash_of(b);
  return one != a.proofs.end() && other != b.proofs.end() &&
         std::tie(one->to, one->compact_revision, one->hash) ==
             std::tie(other->to, other->compact_revision, other->hash);
}

// Whether `snapshot` shows a break after `earlier`, whose timeline began at `start`.
bool BreaksWith(const catalog::Object& snapshot, const catalog::Object& earlier,
                const catalog::Start& start) {
  if (earlier.timeline.cluster_id != snapshot.timeline.cluster_id ||
      earlier.last_revision > snapshot.last_revision)
    return true;
  if (snapshot.raft_index == 0 || earlier.raft_index <= snapshot.raft_index) return false;
  // Only two hosts' clocks say which came first. With the same data, at a raft index that the other
  // timeline passed through, the snapshot is of that history.
  const bool within = start.raft_index != 0 && start.raft_index <= snapshot.raft_index;
  return !within || !HaveSameHashKv(snapshot, earlier);
}

// Pruned ones too. Null: it has none.
catalog::Object* FirstSnapshotOf(const catalog::Timeline& timeline, catalog::Inventory* inventory) {
  catalog::Object* first = nullptr;
  for (catalog::Object& object : inventory->objects) {
    if (object.timeline != timeline || object.kind != catalog::Kind::kFull) continue;
    if (first == nullptr || object.last_seen.to < first->last_seen.to) first = &object;
  }
  return first;
}

using WasAccepted = absl::FunctionRef<bool(const catalog::Object&)>;

// The earlier timelines, back to the newest break that is accepted. One that began later is none of
// them, however its objects are dated; nor is one that a cluster was seen to go on beside.
std::set<catalog::Timeline> ToBeContinuedBy(const catalog::Timeline& timeline,
                                            WasAccepted was_accepted,
                                            const catalog::Inventory& inventory) {
  std::set<std::string> outlived = catalog::OutlivedBy(inventory, timeline);
  std::vector<catalog::Timeline> earlier;
  for (const catalog::Timeline& other : catalog::TimelinesOf(inventory)) {
    if (other == timeline) break;
    if (outlived.contains(other.Name())) continue;
    outlived.merge(catalog::OutlivedBy(inventory, other));
    const auto is_accepted = [&](const catalog::Object& o) {
      return o.timeline == other && was_accepted(o) && o.suspect.empty();
    };
    if (!earlier.empty() && !catalog::IsUnaccepted(inventory, other) &&
        (other.cluster_id != earlier.back().cluster_id ||
         std::ranges::any_of(inventory.objects, is_accepted))) {
      earlier.clear();
    }
    earlier.push_back(other);
  }
  return {earlier.begin(), earlier.end()};
}

// Null: `snapshot` continues all that those timelines had before it.
const catalog::Object* FirstNotContinued(const catalog::Object& snapshot,
                                         const std::set<catalog::Timeline>& timelines,
                                         const catalog::Inventory& inventory) {
  for (const catalog::Object& earlier : inventory.objects) {
    const bool has_data =
        earlier.kind == catalog::Kind::kFull || earlier.kind == catalog::Kind::kSegment;
    if (!has_data || earlier.pruned || !timelines.contains(earlier.timeline)) continue;
    if (earlier.last_seen.to >= snapshot.last_seen.from) continue;
    if (BreaksWith(snapshot, earlier, inventory.StartOf(earlier.timeline))) return &earlier;
  }
  return nullptr;
}

}  // namespace

void JudgeBlindStarts(const std::set<catalog::Timeline>& blind,
                      absl::FunctionRef<bool(const catalog::Object&)> was_accepted,
                      catalog::Inventory* inventory) {
  for (const catalog::Timeline& timeline : inventory->timelines) {
    catalog::Object* const first =
        blind.contains(timeline) ? FirstSnapshotOf(timeline, inventory) : nullptr;
    if (first == nullptr || first->pruned || !first->suspect.empty() || was_accepted(*first))
      continue;
    if (const catalog::Object* earlier = FirstNotContinued(
            *first, ToBeContinuedBy(timeline, was_accepted, *inventory), *inventory)) {
      first->suspect = "it does not continue timeline " + earlier->timeline.Name() +
                       ", which its keeper could not read";
    }
  }
}

}  // namespace ledger
