#include "switchover/seen.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "base/status.h"
#include "provision/keeper_steps.h"
#include "recover/api_server.h"
#include "switchover/members.h"

namespace switchover {
namespace {

absl::Status ObserveKubeadm(const engine::Fleet& fleet, const engine::Node& node, Seen* seen) {
  ASSIGN_OR_RETURN(const recover::ApiClient server,
                   recover::ConnectApi(fleet, node.destination, node.setup, node.host.files));
  ASSIGN_OR_RETURN(seen->kubeadm_config, ReadKubeadmConfig(server.api));
  return absl::OkStatus();
}

}  // namespace

bool HasKeeper(const engine::Node& node, const std::string& cluster) {
  return node.setup.keeper != engine::Service::kUnknown && node.keeper &&
         node.keeper->FindCluster(cluster) != nullptr;
}

absl::StatusOr<Seen> Observe(const engine::Fleet& fleet, const engine::Survey& survey,
                             const std::string& cluster) {
  const std::vector<engine::Node>& nodes = survey.nodes;
  std::vector<std::optional<Server>> servers(nodes.size());
  const std::vector<absl::Status> faults = engine::InParallel(nodes.size(), [&](size_t i) {
    if (!nodes[i].host.response || !nodes[i].host.response->quorum) return absl::OkStatus();
    ASSIGN_OR_RETURN(servers[i], AskServer(fleet, nodes[i]));
    return ApiServerIsReady(fleet, nodes[i]);
  });
  const std::vector<absl::Status> risks = engine::InParallel(nodes.size(), [&](size_t i) {
    if (!HasKeeper(nodes[i], cluster)) return absl::OkStatus();
    ASSIGN_OR_RETURN(const provision::KeeperState state,
                     provision::AskKeeper(fleet, nodes[i], cluster));
    return state.is_protected ? absl::OkStatus() : absl::UnavailableError("it is at risk");
  });

  Seen seen{.is_protected = std::ranges::all_of(risks, &absl::Status::ok),
            .now = fleet.clock().Wall()};
  bool has_asked = false, has_read = false;
  for (size_t i = 0; i < nodes.size(); ++i) {
    const engine::Node& node = nodes[i];
    if (servers[i]) seen.servers[node.name] = *servers[i];
    if (!faults[i].ok()) seen.faults[node.name] = faults[i];
    if (!servers[i] || !faults[i].ok()) continue;
    if (!std::exchange(has_asked, true)) {
      const absl::StatusOr<bool> downgrading = IsDowngrading(fleet, node);
      RETURN_IF_ERROR(base::Annotate(downgrading.status(), node.name));
      seen.downgrading = *downgrading;
    }
    if (node.setup.api_server && !std::exchange(has_read, true))
      RETURN_IF_ERROR(base::Annotate(ObserveKubeadm(fleet, node, &seen), node.name));
  }
  return seen;
}

}  // namespace switchover
