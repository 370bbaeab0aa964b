// Whether a cluster still tells the history that was archived last. Pure; any thread.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "catalog/inventory.h"

namespace capture {

// What is remembered of the history, and what a member says now.
struct HistoryMark {
  uint64_t cluster_id = 0;
  int64_t revision = 0;     // the newest one, as a linearizable read tells it
  uint64_t raft_index = 0;  // the quorum's, or without one the best member's; 0: unknown
  // False: no quorum answered, and `revision` is that of the best member that did. It may lag.
  bool quorum = true;
  std::vector<catalog::Member> members;  // by id; empty: unknown
  std::set<uint64_t> former_members;     // the ids of those that have left
  std::string split;  // not empty: the endpoints are several live clusters; it is not stored
  std::set<std::string> storage_versions;  // of the members that responded; not stored either
};

// What a survey tells members from strangers by. The two differ until a break is accepted.
struct ExpectedHistory {
  HistoryMark accepted;
  HistoryMark followed;  // the one that is being backed up
};

// Moves `mark` forward to `now`, a later state of the same history.
void Advance(const HistoryMark& now, HistoryMark* mark);

// Whether both have the same voters and learners, whatever their names and URLs.
bool HaveSameMembers(const HistoryMark& a, const HistoryMark& b);
// The id of a member of `now` that had left `remembered`; 0: there is none.
uint64_t MemberThatIsBack(const HistoryMark& remembered, const HistoryMark& now);
// Adds those of `earlier` that are not among the members of `mark` to its former members.
void AddFormerMembers(const std::vector<catalog::Member>& earlier, HistoryMark* mark);

// Why history is another one; empty when nothing speaks against it. A living cluster never lowers
// its revision or its raft index, never changes its id, and never takes back a member's id; a
// restored one starts its log anew even when it was given the same token, which makes the same id.
std::string WhyAnotherHistory(const HistoryMark& remembered, const HistoryMark& now);

}  // namespace capture
