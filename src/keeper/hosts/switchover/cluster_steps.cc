#include "switchover/cluster_steps.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <utility>

#include "base/status.h"
#include "recover/api_server.h"
#include "switchover/manifest.h"

namespace switchover {
namespace {

using engine::Doing;
using engine::Fleet;
using engine::Node;

constexpr char kCompareByHand[] =
    "# Members at the same revision must show the same hash:\n"
    "engramctl endpoint hashkv --cluster -w table";

engine::Step StepOfCall(std::string title, std::function<absl::Status(const Doing&)> run,
                        std::string by_hand) {
  return {.title = std::move(title),
          .tasks = {{.action = engine::Call{std::move(run), std::move(by_hand)}}}};
}

std::string DowngradeByHand(Version series) {
  return fmt::format(
      "engramctl downgrade enable {0}\n# Wait until every member has the storage version {0}.0:\n"
      "engramctl endpoint status --cluster -w table",
      series.SeriesText());
}

absl::Status TellKubeadm(const Fleet& fleet, const Node& node, const KubeadmWish& wish) {
  ASSIGN_OR_RETURN(const recover::ApiClient server,
                   recover::ConnectApi(fleet, node.destination, node.setup, node.host.files));
  ASSIGN_OR_RETURN(const nlohmann::json config_map, ReadKubeadmConfig(server.api));
  if (config_map.is_null()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const nlohmann::json patch, KubeadmPatch(config_map, wish));
  return patch.is_null() ? absl::OkStatus() : server.api.Patch(kKubeadmConfigPath, patch);
}

absl::Status CheckMoved(const Fleet& fleet, const Node& node, const Server& target) {
  ASSIGN_OR_RETURN(const engine::Response response, Serving(fleet, node));
  ASSIGN_OR_RETURN(const Server running, AskServer(fleet, node));
  if (!running.IsLike(target)) return absl::UnavailableError("it runs " + running.Text());
  if (VersionOf(response.storage_version) != target.Series())
    return absl::UnavailableError("its storage version is still " + response.storage_version);
  ASSIGN_OR_RETURN(const bool downgrading, IsDowngrading(fleet, node));
  if (downgrading) return absl::UnavailableError("the downgrade has not ended");
  RETURN_IF_ERROR(base::Annotate(TryWrite(fleet, node), "its member takes no write"));
  return ApiServerIsReady(fleet, node);
}

}  // namespace

engine::Step CompareStep(Nodes nodes) {
  return StepOfCall(
      "Compare the members' data",
      [nodes](const Doing& doing) { return AwaitEqualData(doing.fleet, nodes); }, kCompareByHand);
}

engine::Step DowngradeStep(Nodes nodes, Version series) {
  return StepOfCall(
      fmt::format("Downgrade the cluster's version to {}", series.SeriesText()),
      [=](const Doing& doing) { return Downgrade(doing.fleet, nodes, series); },
      DowngradeByHand(series));
}

engine::Step CancelDowngradeStep(Nodes nodes) {
  const auto run = [nodes](const Doing& doing) {
    // One of them may be down after an earlier run.
    const bool first_serves = Serving(doing.fleet, nodes.front()).ok();
    return CancelDowngrade(doing.fleet, first_serves ? nodes.front() : nodes.back());
  };
  return StepOfCall("Cancel the downgrade that was begun", run, "engramctl downgrade cancel");
}

engine::Step KubeadmStep(const Node& node, const KubeadmWish& wish) {
  const auto run = [&node, wish](const Doing& doing) {
    return doing.fleet.Await([&] { return TellKubeadm(doing.fleet, node, wish); });
  };
  std::string by_hand = fmt::format(
      "kubectl -n kube-system edit configmap kubeadm-config\n"
      "# In etcd.local, set imageRepository to {} and imageTag to {}.",
      wish.image.repository, wish.image.tag);
  if (wish.image.server.engram.empty()) {
    by_hand += fmt::format("\n# Remove the {}* names from its extraArgs.", kOwnFlagPrefix);
  } else if (!wish.record.empty()) {
    by_hand +=
        fmt::format("\n# Add {} with the value {} to its extraArgs.", kRecordFlag, wish.record);
  }
  return {.title = "Record the image in kubeadm-config",
          .tasks = {{node.name, node.destination, engine::Call{run, by_hand}}}};
}

engine::Step FinalCheckStep(Nodes nodes, const Server& target) {
  const auto run = [=](const Doing& doing) -> absl::Status {
    const Fleet& fleet = doing.fleet;
    for (const absl::Status& checked : engine::InParallel(nodes.size(), [&](size_t i) {
           return base::Annotate(fleet.Await([&] { return CheckMoved(fleet, nodes[i], target); }),
                                 nodes[i].name);
         })) {
      RETURN_IF_ERROR(checked);
    }
    return AwaitEqualData(fleet, nodes);
  };
  return StepOfCall(
      fmt::format("Check that every member runs {}, takes writes and has the same data",
                  target.Text()),
      run, fmt::format("engramctl endpoint health --cluster\n{}", kCompareByHand));
}

std::vector<engine::Step> StepsByHand(const std::vector<std::string>& members, bool to_etcd,
                                      const std::string& cluster) {
  const auto step = [](std::string title, std::string by_hand) {
    return StepOfCall(
        std::move(title),
        [](const Doing&) { return absl::UnimplementedError("this step is taken by hand"); },
        std::move(by_hand));
  };
  const char* const server = to_etcd ? "etcd" : "Engram";
  std::vector<engine::Step> steps = {
      step("Check that all members are healthy, and run etcd 3.6.5 or later",
           "engramctl endpoint health --cluster\nengramctl endpoint status --cluster -w table")};
  if (to_etcd) {
    steps.push_back(
        step("For etcd 3.6 only: downgrade the cluster's version", DowngradeByHand(kOldestSeries)));
  }
  steps.push_back(
      step(fmt::format("Take a snapshot, and run a drill on {}", server),
           fmt::format("# On a host with a keeper, and {1} as PROGRAM:\nengram-keeper backup {0}\n"
                       "engram-keeper drill run {0} --server PROGRAM",
                       cluster, server)));
  for (const std::string& member : members) {
    steps.push_back(
        step(fmt::format("Move {} to {}", member, server),
             fmt::format("# If it leads, hand over first:\nengramctl move-leader OTHER-ID\n"
                         "# Stop it. Start {} with the same data directory and flags{}.\n"
                         "# If that does not come up, start the old server again.\n"
                         "engramctl endpoint health --cluster\n{}",
                         server, to_etcd ? ", but for the --engram-* ones" : "", kCompareByHand)));
  }
  if (!to_etcd && !members.empty()) {
    steps.back().question =
        "Once the last member has left etcd 3.6, that refuses the data until a downgrade.";
  }
  return steps;
}

}  // namespace switchover
