#include "ops/live_state.h"

#include <algorithm>
#include <set>
#include <vector>

#include "agent/context.h"
#include "agent/history.h"
#include "base/progress.h"
#include "base/status.h"
#include "capture/cluster.h"
#include "capture/states.h"

namespace ops {
namespace {

absl::StatusOr<uint64_t> ReadLiveState(const Context& context, const capture::HistoryMark& known,
                                       int64_t revision) {
  const base::Progress progress("comparing");
  ASSIGN_OR_RETURN(const auto cluster, repository::OpenCluster(context.env, context.cluster));
  cluster->Expect({.accepted = known});
  const std::vector<capture::MemberState> members = cluster->SurveyQuorum(agent::kMemberTimeout);
  const auto member = std::ranges::find_if(
      members, [](const capture::MemberState& one) { return one.quorum.ok(); });
  if (member == members.end()) return absl::UnavailableError("the cluster has no quorum");
  ASSIGN_OR_RETURN(const auto client, cluster->ClientOf(member->endpoint, agent::kMemberTimeout));
  return capture::ReadState(*client, revision);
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
  const auto live = ReadLiveState(context, agent::MarkOf(inventory, timeline), revision);
  if (live.ok() && recorded.contains(*live)) return true;
  context.messages.Warn(
      live.ok()
          ? fmt::format("the cluster has other data at revision {} than the backups", revision)
          : fmt::format("the cluster cannot be compared with the backups: {}",
                        base::Message(live.status())));
  return false;
}

}  // namespace ops
