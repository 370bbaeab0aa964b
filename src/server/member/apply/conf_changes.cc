#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/status.h"
#include "member/apply/state_machine.h"
#include "raft/codec.h"

namespace member {
namespace {

using mvcc::Bucket;

std::string ConfStateJson(const cluster::Membership::View& view) {
  const auto list = [](const std::vector<uint64_t>& ids) {
    std::string out = "[";
    for (size_t i = 0; i < ids.size(); ++i) out += (i > 0 ? "," : "") + std::to_string(ids[i]);
    return out + "]";
  };
  std::string json = R"({"voters":)" + list(view.Voters());
  if (const auto learners = view.Learners(); !learners.empty())
    json += R"(,"learners":)" + list(learners);
  return json + R"(,"auto_leave":false})";
}

}  // namespace

absl::StatusOr<StateMachine::ConfChangeVerdict> StateMachine::ApplyConfChange(
    const raft::Entry& entry) {
  ConfChangeVerdict verdict;
  if (entry.type == raft::EntryType::kConfChangeV2) {
    return BadEntry(entry, "no etcd or Engram member proposes a ConfChangeV2");
  }
  auto change = raft::DecodeConfChange(entry.data.view());
  if (!change.ok()) return BadEntry(entry, base::Message(change.status()));
  verdict.change = *std::move(change);
  if (entry.index <= backend_.consistent_index()) {
    verdict.skipped = true;
    return verdict;
  }
  cluster::ChangeContext context;
  if (!verdict.change.context.empty()) {
    auto decoded = cluster::DecodeChangeContext(verdict.change.context);
    if (!decoded.ok()) return BadEntry(entry, base::Message(decoded.status()));
    context = *std::move(decoded);
  }
  const uint64_t id = verdict.change.node_id;
  RETURN_IF_ERROR(backend_.BeginEntry());
  verdict.status = membership_.Validate(static_cast<int>(verdict.change.type), context, id);
  if (!verdict.status.ok()) {
    verdict.change.node_id = raft::kNoNode;  // every member refuses it alike
    backend_.EndEntry(entry.index, entry.term);
    return verdict;
  }
  context.member.id = id;
  std::string what = "added member";
  switch (verdict.change.type) {
    case raft::ConfChangeType::kAddNode:
    case raft::ConfChangeType::kAddLearnerNode:
      if (context.is_promote) {
        membership_.Promote(id);
        what = "promote member";
      } else {
        context.member.is_learner = verdict.change.type == raft::ConfChangeType::kAddLearnerNode;
        membership_.Add(context.member);
      }
      break;
    case raft::ConfChangeType::kRemoveNode:
      if (const auto view = membership_.view(); view->Find(id) != nullptr)
        context.member = *view->Find(id);
      membership_.Remove(id);
      what = "removed member";
      break;
    case raft::ConfChangeType::kUpdateNode:
      membership_.UpdatePeerUrls(id, context.member.peer_urls);
      what = "updated member";
      break;
  }
  const auto view = membership_.view();
  if (const cluster::Member* member = view->Find(id); member != nullptr) {
    backend_.Put(Bucket::kMembers, base::IdToHex(id), cluster::EncodeMember(*member));
    context.member = *member;
  } else {
    backend_.Delete(Bucket::kMembers, base::IdToHex(id));
    backend_.Put(Bucket::kMembersRemoved, base::IdToHex(id), "removed");
  }
  backend_.Put(Bucket::kMeta, "confState", ConfStateJson(*view));
  backend_.EndEntry(entry.index, entry.term);
  observer_.OnMembership(what, context.member);
  return verdict;
}

}  // namespace member
