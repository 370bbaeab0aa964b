#include "protect/refusals.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <charconv>

#include "base/status.h"
#include "config/kit.h"
#include "config/load.h"
#include "protect/new_keeper.h"

namespace protect {
namespace {

using absl::StatusCode;
using base::MakeStatus;

absl::Status CheckServes(const engine::Node& node) {
  if (!node.host.shut_out.empty()) {
    return MakeStatus(StatusCode::kUnavailable,
                      "its member refuses its own certificate ({}): renew that, or give the keeper "
                      "a user with `init` on each node",
                      node.host.shut_out);
  }
  if (!node.host.response) {
    return MakeStatus(StatusCode::kUnavailable,
                      "its member does not respond: start it, or leave it out with --gone {}",
                      node.name);
  }
  if (node.host.response->quorum || node.host.response->learner) return absl::OkStatus();
  return absl::UnavailableError("its member has no quorum: start the other members");
}

absl::Status CheckSameKit(const config::Config& keeper, const Kit& kit) {
  if (!kit.exists) {
    return MakeStatus(StatusCode::kPermissionDenied,
                      "it has a keeper already, and {} does not exist: give that keeper's recovery "
                      "kit with --kit",
                      kit.path);
  }
  const auto opens = [&](const std::string& one) { return kit.recipients.contains(one); };
  const bool both_sign = !kit.signer.empty() && !keeper.kit_signer.empty();
  const bool same =
      both_sign ? kit.signer == keeper.kit_signer
                : kit.has_cluster && (kit.recipients.empty() ||
                                      std::ranges::any_of(keeper.encryption.recipients, opens));
  if (same) return absl::OkStatus();
  return MakeStatus(StatusCode::kPermissionDenied,
                    "its keeper belongs to another recovery kit than {}: give that one with --kit",
                    kit.path);
}

absl::Status CheckKeeper(const engine::Node& node, const Request& request) {
  const config::Config& keeper = *node.keeper;
  const config::Cluster* const cluster = keeper.FindCluster(request.cluster);
  if (cluster == nullptr) {
    return MakeStatus(StatusCode::kAlreadyExists,
                      "its keeper calls the cluster `{0}`, not `{1}`: give --name {0}",
                      keeper.clusters.front().name, request.cluster);
  }
  for (const config::Store& store : request.stores) {
    if (provision::FindSameStore(keeper, store) != nullptr) continue;
    const config::StoreLocation own =
        config::PortableLocation(*keeper.FindStore(cluster->stores.front()));
    return MakeStatus(StatusCode::kAlreadyExists,
                      "its keeper does not write to {}: give `--store {}{}{}`, or change the store "
                      "with `store move`",
                      config::PortableLocation(store).location, own.location,
                      own.options.empty() ? "" : " --store-option ", fmt::join(own.options, ","));
  }
  RETURN_IF_ERROR(CheckSameKit(keeper, request.kit));
  if (node.setup.keeper == engine::Service::kUnit && provision::HasPackage(node) &&
      IsOlderRelease(provision::ProgramsVersion(node), request.version)) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "its keeper runs from the package of release {}: upgrade that to {} first",
                      provision::ProgramsVersion(node), request.version);
  }
  return absl::OkStatus();
}

// Of a node without a keeper that is ours and whole.
absl::Status CheckRemains(const engine::Node& node) {
  const std::string& path = node.setup.keeper_config;
  const engine::FileSet& files = node.host.files;
  if (files.contains(path) && !node.keeper) {
    return MakeStatus(StatusCode::kFailedPrecondition, "{}; correct that file, or move it away",
                      base::Message(config::Parse(engine::ContentOf(files, path), path).status()));
  }
  if (node.setup.keeper == engine::Service::kStaticPod || files.contains(engine::kKeeperDropIn)) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "{} starts a keeper, but {} is missing: put it back, or remove the first",
                      node.setup.keeper == engine::Service::kStaticPod ? node.setup.keeper_manifest
                                                                       : engine::kKeeperDropIn,
                      path);
  }
  if (node.keeper && !provision::RestartIsDue(node)) {
    return absl::AlreadyExistsError(
        "a keeper runs there that is neither a static pod nor engram-keeper.service: stop it");
  }
  return absl::OkStatus();
}

absl::Status CheckNewNode(const engine::Node& planned, const Probe& probe) {
  if (!probe.unreached.empty()) {
    return MakeStatus(StatusCode::kUnavailable,
                      "it cannot connect to {}: let it through, or give an endpoint that the nodes "
                      "reach with --store-option endpoint=URL",
                      probe.unreached.front());
  }
  if (!probe.unmounted.empty()) {
    return MakeStatus(StatusCode::kUnavailable,
                      "the folder above the store {} is missing: mount its disk there",
                      probe.unmounted.front());
  }
  if (probe.on_member_disk) {
    return absl::InvalidArgumentError(
        "every store is on its member's disk, and would be lost with it: give a bucket, or a "
        "folder on another disk");
  }
  if (!probe.listen_taken) return absl::OkStatus();
  return MakeStatus(StatusCode::kAlreadyExists,
                    "something listens at {} already: stop it, or give another --listen",
                    planned.keeper->listen);
}

absl::Status CheckNode(const engine::Survey& survey, const Request& request, const Probe& probe,
                       const engine::Node& node) {
  RETURN_IF_ERROR(CheckServes(node));
  if (IsOlderRelease(request.version, provision::ProgramsVersion(node))) {
    return MakeStatus(StatusCode::kFailedPrecondition,
                      "it has release {}, and this program is {}: run the newer one",
                      provision::ProgramsVersion(node), request.version);
  }
  if (HasKeeper(node)) return CheckKeeper(node, request);
  RETURN_IF_ERROR(CheckRemains(node));
  return CheckNewNode(WithKeeper(survey, request, node), probe);
}

std::array<uint32_t, 3> ReleaseNumbers(const std::string& version) {
  std::array<uint32_t, 3> numbers{};
  const char* at = version.data();
  const char* const end = at + version.size();
  for (uint32_t& number : numbers) {
    at = std::from_chars(at, end, number).ptr;
    if (at == end || *at++ != '.') break;
  }
  return numbers;
}

}  // namespace

bool IsOlderRelease(const std::string& version, const std::string& than) {
  return ReleaseNumbers(version) < ReleaseNumbers(than);
}

absl::Status CheckFit(const engine::Survey& survey, const Request& request,
                      const Findings& findings) {
  // What an existing keeper says of the command comes first.
  for (const bool with_keeper : {true, false}) {
    for (const engine::Node& node : survey.nodes) {
      if (HasKeeper(node) != with_keeper) continue;
      RETURN_IF_ERROR(base::Annotate(
          CheckNode(survey, request, findings.nodes.at(node.destination), node), node.name));
    }
  }
  // Clusters that were founded at the same address have the same id, so that would prove nothing.
  const auto knows_name = [&](const engine::Node& node) {
    return node.keeper && node.keeper->FindCluster(request.cluster) != nullptr;
  };
  if (findings.store_with_backups.empty() || std::ranges::any_of(survey.nodes, knows_name))
    return absl::OkStatus();
  return MakeStatus(
      StatusCode::kAlreadyExists,
      "{} has backups of a cluster `{}`, and no keeper of these nodes made them: give "
      "another --name, or continue them with `init --kit` on one node",
      findings.store_with_backups, request.cluster);
}

}  // namespace protect
