#include "ops/live_state.h"

#include <algorithm>
#include <set>
#include <vector>

#include "agent/connect.h"
#include "agent/context.h"
#include "agent/history.h"
#include "base/progress.h"
#include "base/status.h"
#include "capture/cluster.h"
#include "capture/quorum.h"
#include "capture/states.h"
#include "catalog/breaks.h"
#include "proto/rpc.pb.h"

namespace ops {
namespace {

// The digest of a snapshot of that revision whose HashKV the member gives too; otherwise 0. That
// spares sending all keys. No answer, as without the root role, or another hash, as after a
// compaction, says nothing of the keys.
uint64_t StateByHashKv(client::Client& member, const catalog::Inventory& inventory,
                       const catalog::Timeline& timeline, int64_t revision) {
  for (const catalog::Object& o : inventory.objects) {
    if (o.timeline != timeline || o.last_revision != revision || o.state == 0) continue;
    const auto proof =
        std::ranges::find(o.proofs, catalog::Proof::Method::kHashOfFile, &catalog::Proof::method);
    if (proof == o.proofs.end()) continue;
    etcdserverpb::HashKVRequest request;
    request.set_revision(revision);
    const auto live = member.Call(client::kHashKV, request,
                                  {.timeout = agent::kMemberTimeout, .fail_fast = true});
    const bool same = live.ok() && live->hash() == proof->hash &&
                      std::max(int64_t{0}, live->compact_revision()) == proof->compact_revision;
    return same ? o.state : 0;
  }
  return 0;
}

// 0: the cluster has not reached that revision. `rights` may be null; it is left as it is if the
// member does not tell them, as before etcd 3.5.
absl::StatusOr<uint64_t> ReadLiveState(const Context& context, const catalog::Inventory& inventory,
                                       const catalog::Timeline& timeline, int64_t revision,
                                       uint64_t* rights = nullptr) {
  const base::Progress progress("comparing");
  const capture::HistoryMark known = agent::MarkOf(inventory, timeline);
  ASSIGN_OR_RETURN(const auto cluster, agent::OpenCluster(context.env, context.cluster));
  cluster->Expect({.accepted = known});
  const std::vector<capture::MemberState> members = cluster->SurveyQuorum(agent::kMemberTimeout);
  const auto member = std::ranges::find_if(members, [&](const capture::MemberState& one) {
    return one.quorum.ok() && one.cluster_id == known.cluster_id;
  });
  if (member == members.end()) return absl::UnavailableError("the cluster has no quorum");
  ASSIGN_OR_RETURN(const auto client, cluster->ClientOf(member->endpoint, agent::kMemberTimeout));
  if (rights != nullptr) {
    const absl::StatusOr<uint64_t> told = capture::AskRights(*client, agent::kMemberTimeout);
    if (capture::IsUnreachable(told.status())) return told.status();
    *rights = told.value_or(*rights);
  }
  if (const uint64_t state = StateByHashKv(*client, inventory, timeline, revision)) return state;
  absl::StatusOr<uint64_t> state = capture::ReadState(*client, revision);
  if (absl::IsOutOfRange(state.status()) && member->revision < revision) return uint64_t{0};
  return state;
}

}  // namespace

bool HasBackedUpState(const Context& context, const catalog::Inventory& inventory,
                      const catalog::Timeline& timeline, int64_t revision) {
  std::set<uint64_t> recorded;
  for (const catalog::Object& o : inventory.objects) {
    if (o.timeline == timeline && o.last_revision == revision && o.state != 0)
      recorded.insert(o.state);
  }
  if (recorded.empty()) return true;
  const catalog::Object* snapshot = catalog::NewestSnapshot(inventory, timeline);
  const uint64_t stored_rights = snapshot == nullptr ? 0 : snapshot->rights;
  uint64_t rights = stored_rights;
  const auto live =
      ReadLiveState(context, inventory, timeline, revision, rights == 0 ? nullptr : &rights);
  if (live.ok() && recorded.contains(*live)) {
    if (rights == stored_rights) return true;
    context.messages.Warn("the cluster has other users or roles than the backups");
    return false;
  }
  context.messages.Warn(
      live.ok()
          ? fmt::format("the cluster has other data at revision {} than the backups", revision)
          : fmt::format("the cluster cannot be compared with the backups: {}",
                        base::Message(live.status())));
  return false;
}

std::optional<bool> ClusterHasEndOf(const Context& context, const catalog::Inventory& inventory,
                                    const catalog::Object& object) {
  if (context.cluster.endpoints.empty() || object.state == 0) return std::nullopt;
  const auto live = ReadLiveState(context, inventory, object.timeline, object.last_revision);
  return live.ok() ? std::optional(*live == object.state) : std::nullopt;
}

}  // namespace ops
