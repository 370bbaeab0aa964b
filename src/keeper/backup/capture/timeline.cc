#include "capture/timeline.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace capture {

void Advance(const HistoryMark& now, HistoryMark* mark) {
  mark->revision = std::max(mark->revision, now.revision);
  mark->raft_index = std::max(mark->raft_index, now.raft_index);
  mark->quorum = now.quorum;
  // A survivor's list may be older than the one that is known.
  if (now.members.empty() || (!now.quorum && !mark->members.empty())) return;
  AddFormerMembers(std::exchange(mark->members, now.members), mark);
}

bool HaveSameMembers(const HistoryMark& a, const HistoryMark& b) {
  return std::ranges::equal(a.members, b.members, [](const auto& one, const auto& other) {
    return one.id == other.id && one.learner == other.learner;
  });
}

uint64_t MemberThatIsBack(const HistoryMark& remembered, const HistoryMark& now) {
  for (const catalog::Member& member : now.members) {
    if (remembered.former_members.contains(member.id)) return member.id;
  }
  return 0;
}

void AddFormerMembers(const std::vector<catalog::Member>& earlier, HistoryMark* mark) {
  if (mark->members.empty()) return;
  for (const catalog::Member& member : earlier) mark->former_members.insert(member.id);
  for (const catalog::Member& member : mark->members) mark->former_members.erase(member.id);
}

std::string WhyAnotherHistory(const HistoryMark& remembered, const HistoryMark& now) {
  if (remembered.cluster_id != now.cluster_id) {
    return fmt::format("the cluster id changed from {:x} to {:x}", remembered.cluster_id,
                       now.cluster_id);
  }
  if (now.revision < remembered.revision) {
    return fmt::format("the revision fell from {} to {}", remembered.revision, now.revision);
  }
  if (now.raft_index != 0 && now.raft_index < remembered.raft_index) {
    return fmt::format("the raft log began anew: its index fell from {} to {}",
                       remembered.raft_index, now.raft_index);
  }
  if (const uint64_t id = MemberThatIsBack(remembered, now); id != 0) {
    return fmt::format("member {:x} had left the cluster, and is back", id);
  }
  return {};
}

}  // namespace capture
