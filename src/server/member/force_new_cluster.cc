#include "member/force_new_cluster.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "raft/codec.h"

namespace member {
namespace {

// What a member advertises without the flag. It must not take the place of a real address.
constexpr std::string_view kDefaultPeerUrl = "http://localhost:2380";

// The log as it is kept.
struct KeptLog {
  cluster::Membership::View members;   // as of its last entry
  std::vector<raft::Entry> rewritten;  // its end, from the first entry that differs
};

absl::StatusOr<KeptLog> KeepLog(const StoredLog& stored) {
  const uint64_t self = stored.recovered.metadata.node_id;
  cluster::Membership membership;
  membership.Reset(stored.db.membership);
  KeptLog kept;
  for (const raft::Entry& entry : stored.entries) {
    if (entry.type == raft::EntryType::kConfChange && entry.index > stored.db.index) {
      ASSIGN_OR_RETURN(const raft::ConfChange change, raft::DecodeConfChange(entry.data.view()));
      const bool removes = change.type == raft::ConfChangeType::kRemoveNode;
      if (removes && change.node_id == self && entry.index > stored.recovered.state.commit) {
        kept.rewritten.push_back({.term = entry.term, .index = entry.index});
        continue;
      }
      if (removes) {
        membership.Remove(change.node_id);
      } else if (change.type == raft::ConfChangeType::kUpdateNode) {
        membership.UpdatePeerUrls(change.node_id, {});  // not known without applying it
      } else {
        membership.Add({.id = change.node_id,
                        .is_learner = change.type == raft::ConfChangeType::kAddLearnerNode});
      }
    }
    if (!kept.rewritten.empty()) kept.rewritten.push_back(entry);
  }
  kept.members = *membership.view();
  return kept;
}

std::vector<raft::ConfChange> ChangesToStandAlone(const cluster::Member& self,
                                                  const cluster::Membership::View& view) {
  std::vector<raft::ConfChange> changes;
  const cluster::Member* const own = view.Find(self.id);
  if (own == nullptr) {
    changes.push_back({.type = raft::ConfChangeType::kAddNode,
                       .node_id = self.id,
                       .context = cluster::EncodeChangeContext({.member = self})});
  } else if (own->is_learner) {
    // It could neither lead nor serve, and a later start would find a cluster without voters.
    changes.push_back(
        {.type = raft::ConfChangeType::kAddNode,
         .node_id = self.id,
         .context = cluster::EncodeChangeContext({.member = {.id = self.id}, .is_promote = true})});
  }
  for (const auto& [id, member] : view.members) {
    if (id != self.id)
      changes.push_back({.type = raft::ConfChangeType::kRemoveNode, .node_id = id});
  }
  // Last, since the address may have been that of a removed member.
  const bool advertises = !self.peer_urls.empty() && self.peer_urls.front() != kDefaultPeerUrl;
  if (own != nullptr && advertises &&
      !std::is_permutation(own->peer_urls.begin(), own->peer_urls.end(), self.peer_urls.begin(),
                           self.peer_urls.end())) {
    changes.push_back({.type = raft::ConfChangeType::kUpdateNode,
                       .node_id = self.id,
                       .context = cluster::EncodeChangeContext({.member = self})});
  }
  return changes;
}

}  // namespace

absl::StatusOr<std::vector<raft::Entry>> ForceNewCluster(const MemberOptions& options,
                                                         const StoredLog& stored) {
  const cluster::Member self{.id = stored.recovered.metadata.node_id,
                             .peer_urls = options.peer_urls};
  ASSIGN_OR_RETURN(KeptLog kept, KeepLog(stored));
  if (kept.members.removed.contains(self.id)) {
    return base::MakeStatus(
        absl::StatusCode::kFailedPrecondition,
        "--force-new-cluster: member {} was removed from its cluster, and its id cannot return; "
        "use another member's data directory, or restore {} with 'engramutl snapshot restore "
        "--skip-hash-check'",
        base::IdToHex(self.id), stored.db.path);
  }

  std::vector<raft::Entry> entries = std::move(kept.rewritten);
  uint64_t index = stored.last_index();
  for (const raft::ConfChange& change : ChangesToStandAlone(self, kept.members)) {
    std::string data;
    raft::EncodeConfChange(change, &data);
    entries.push_back({.term = std::max<uint64_t>(stored.recovered.state.term, 1),
                       .index = ++index,
                       .type = raft::EntryType::kConfChange,
                       .data = raft::Buffer::Own(std::move(data))});
  }
  return entries;
}

}  // namespace member
