#include "member/controllers/slow_disk.h"

#include <algorithm>
#include <utility>

#include "member/status.h"

namespace member {
namespace {

constexpr size_t kRacesLostMin = 5;
constexpr base::Duration kLosingTimeMin = std::chrono::seconds(3);
constexpr base::Duration kTenureMin = std::chrono::seconds(10);
constexpr base::Duration kHandOverInterval = std::chrono::minutes(1);

bool HasNode(const std::vector<raft::NodeId>& ids, raft::NodeId id) {
  return std::find(ids.begin(), ids.end(), id) != ids.end();
}

}  // namespace

void SlowDiskDetector::OnRole(bool leads, base::Duration now) {
  Reset();
  if (leads) not_before_ = std::max(not_before_, now + kTenureMin);
}

void SlowDiskDetector::OnLeaderSync(raft::Index index, base::Duration begun, base::Duration took) {
  if (took < kSlowSync) return Reset();
  races_.push_back({.index = index, .begun = begun, .took = took});
}

void SlowDiskDetector::OnFollowerSync(raft::NodeId id, raft::Index index, base::Duration arrived) {
  for (Race& race : races_) {
    if (index >= race.index && arrived - race.begun <= race.took / 2 && !HasNode(race.faster, id))
      race.faster.push_back(id);
  }
}

std::optional<raft::NodeId> SlowDiskDetector::Decide(const std::vector<raft::NodeId>& voters,
                                                     base::Duration now) {
  std::optional<raft::NodeId> successor;
  for (Race& race : std::exchange(races_, {})) {
    std::erase_if(race.faster, [&voters](raft::NodeId id) { return !HasNode(voters, id); });
    successor.reset();
    if (race.faster.size() < voters.size() / 2 + 1) {
      races_lost_ = 0;
      continue;
    }
    if (races_lost_++ == 0) losing_since_ = race.begun;
    if (races_lost_ >= kRacesLostMin && race.begun + race.took - losing_since_ >= kLosingTimeMin)
      successor = race.faster.front();
  }
  if (!successor.has_value() || now < not_before_) return std::nullopt;

  Reset();
  not_before_ = now + kHandOverInterval;
  return successor;
}

void SlowDiskDetector::Reset() {
  races_.clear();
  races_lost_ = 0;
}

}  // namespace member
