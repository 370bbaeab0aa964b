#include "switchover/keepers.h"

#include <fmt/format.h>

#include <utility>

#include "base/status.h"
#include "provision/keeper_steps.h"
#include "provision/supply.h"

namespace switchover {
namespace {

// Returns whether the host gets the tarball.
absl::StatusOr<bool> PlanPrograms(const Request& request, const engine::Node& node,
                                  const std::string& release, KeeperUpgrade* upgrade) {
  const std::string installed = provision::ProgramsVersion(node);
  if (installed.empty() || VersionOf(installed) >= VersionOf(release)) return false;
  const absl::Status tarball = provision::TarballFor(request.release, node).status();
  if (tarball.ok() && !provision::HasPackage(node)) return true;
  const std::string lack =
      provision::HasPackage(node)
          ? fmt::format("{}: its package is release {}: install that of {} there", node.name,
                        installed, release)
          : std::string(base::Message(tarball));
  if (node.setup.keeper == engine::Service::kUnit) return absl::InvalidArgumentError(lack);
  upgrade->warnings.push_back(
      fmt::format("{}. Until then, its `engram-keeper` command is older than its keeper", lack));
  return false;
}

absl::Status PlanKeeper(const Request& request, const engine::Survey& survey, const Target& target,
                        const engine::Node& node, KeeperUpgrade* upgrade) {
  const std::string& release = target.server.engram;
  ASSIGN_OR_RETURN(const bool gets_programs, PlanPrograms(request, node, release, upgrade));
  if (gets_programs) upgrade->need_tarball.push_back(&node);

  std::vector<engine::Put> puts, back;
  const std::optional<ImageName> image = ParseImageName(provision::KeeperImage(node));
  if (image && target.image && VersionOf(image->server.engram) < VersionOf(release)) {
    upgrade->need_image.push_back(&node);
    ASSIGN_OR_RETURN(puts, provision::DaemonFiles(node, *node.keeper, target.image->name));
    const std::string& manifest = node.setup.keeper_manifest;
    if (const auto old = node.host.files.find(manifest); old != node.host.files.end())
      back.push_back({manifest, old->second, /*replace=*/true});
  } else if (!image && node.setup.keeper == engine::Service::kStaticPod) {
    upgrade->warnings.push_back(fmt::format("{}: its keeper's image {} names no release, and stays",
                                            node.name, provision::KeeperImage(node)));
  }
  const bool unit_is_old = gets_programs && node.setup.keeper == engine::Service::kUnit;
  if (puts.empty() && !unit_is_old && !(survey.unfinished && provision::RestartIsDue(node)))
    return absl::OkStatus();
  engine::Step step = provision::RestartKeeper(node, request.cluster, std::move(puts));
  if (unit_is_old || !back.empty())
    step.title = fmt::format("Move the keeper of {} to release {}", node.name, release);
  if (!back.empty()) step.undo = provision::RestartKeeper(node, request.cluster, back).tasks;
  upgrade->restarts.push_back(std::move(step));
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<KeeperUpgrade> PlanKeepers(const Request& request, const engine::Survey& survey,
                                          const Target& target) {
  KeeperUpgrade upgrade;
  for (const engine::Node& node : survey.nodes) {
    if (!request.to_etcd && HasKeeper(node, request.cluster))
      RETURN_IF_ERROR(PlanKeeper(request, survey, target, node, &upgrade));
  }
  return upgrade;
}

}  // namespace switchover
