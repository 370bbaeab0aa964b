#include "ledger/blind_start.h"

#include <algorithm>
#include <cstdint>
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

// What the snapshots of a timeline show, pruned ones too.
struct Snapshots {
  catalog::Object* first = nullptr;
  const catalog::Object* first_with_quorum = nullptr;
  int64_t revision = 0;  // the highest; 0: it has had no snapshot
  uint64_t raft_index = 0;
};

Snapshots SnapshotsOf(const catalog::Timeline& timeline, catalog::Inventory* inventory) {
  Snapshots found{.raft_index = inventory->StartOf(timeline).raft_index};
  for (catalog::Object& object : inventory->objects) {
    if (object.timeline != timeline || object.kind != catalog::Kind::kFull) continue;
    const auto precedes = [&](const catalog::Object* other) {
      return other == nullptr || object.last_seen.to < other->last_seen.to;
    };
    if (precedes(found.first)) found.first = &object;
    if (!catalog::TakenWithoutQuorum(object) && precedes(found.first_with_quorum))
      found.first_with_quorum = &object;
    found.revision = std::max(found.revision, object.last_revision);
    found.raft_index = std::max(found.raft_index, object.raft_index);
  }
  const auto pruned = inventory->pruned_up_to.find(timeline);
  if (found.first == nullptr && pruned != inventory->pruned_up_to.end())
    found.revision = pruned->second;
  return found;
}

// Whether `timeline` is further than `survivor`. No date counts, so that the result stays when
// retention deletes the timeline's first backups.
bool IsFurther(const catalog::Inventory& inventory, const catalog::Timeline& timeline,
               const Snapshots& survivor) {
  return std::ranges::any_of(inventory.objects, [&](const catalog::Object& o) {
    return o.timeline == timeline && !o.pruned &&
           (o.last_revision > survivor.revision ||
            (survivor.raft_index != 0 && o.raft_index > survivor.raft_index));
  });
}

// Moves `timeline` before the earlier names of its history that are further.
void PutBeforeFurtherOnes(const catalog::Timeline& timeline, const Snapshots& survivor,
                          catalog::Inventory* inventory) {
  std::vector<catalog::Timeline>& order = inventory->timelines;
  auto own = std::ranges::find(order, timeline);
  if (own == order.end()) return;
  for (auto other = own; other != order.begin() && (--other)->cluster_id == timeline.cluster_id;) {
    if (IsFurther(*inventory, *other, survivor)) {
      std::rotate(other, own, own + 1);
      own = other;
    } else if (catalog::NewestSnapshot(*inventory, *other) != nullptr) {
      return;
    }
  }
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

// Only the voters that a member lagged behind can show that it has caught up.
const catalog::Object& Decisive(const Snapshots& snapshots) {
  const catalog::Object* const later = snapshots.first_with_quorum;
  return later != nullptr && catalog::HasMajorityOf(snapshots.first->members, later->members)
             ? *later
             : *snapshots.first;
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
  for (const catalog::Timeline& timeline : std::vector(inventory->timelines)) {
    if (!blind.contains(timeline)) continue;
    const Snapshots snapshots = SnapshotsOf(timeline, inventory);
    catalog::Object* const first = snapshots.first;
    if (first != nullptr && (!first->suspect.empty() || was_accepted(*first))) continue;
    if (snapshots.first_with_quorum == nullptr && snapshots.revision != 0)
      PutBeforeFurtherOnes(timeline, snapshots, inventory);
    if (first == nullptr || first->pruned) continue;
    if (const catalog::Object* earlier = FirstNotContinued(
            Decisive(snapshots), ToBeContinuedBy(timeline, was_accepted, *inventory), *inventory)) {
      first->suspect = "it does not continue timeline " + earlier->timeline.Name() +
                       ", which its keeper could not read";
    }
  }
}

}  // namespace ledger
