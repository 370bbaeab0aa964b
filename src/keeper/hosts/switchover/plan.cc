#include "switchover/plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

#include "base/status.h"
#include "provision/keeper_steps.h"
#include "provision/supply.h"
#include "switchover/cluster_steps.h"
#include "switchover/facts.h"
#include "switchover/fitness.h"
#include "switchover/keepers.h"
#include "switchover/move.h"
#include "switchover/trial.h"
#include "text/format.h"

namespace switchover {
namespace {

using engine::Node;

// In the journal: the cluster was protected when the switch began.
constexpr char kWasProtectedNote[] = "was protected";

bool Leads(const Node& node) {
  return node.host.response && node.host.response->leader == node.host.response->member_id;
}

class Planner {
 public:
  Planner(const Request& request, const engine::Survey& survey, const Seen& seen, Target target)
      : request_(request), survey_(survey), seen_(seen), target_(std::move(target)) {
    for (const Change& change : target_.changes) {
      if (IsUnsettled(change) || change.definition || change.relinks || !Runs(change))
        moves_.push_back(change);
    }
    std::ranges::stable_sort(moves_, {}, [&](const Change& change) {
      return std::pair(!IsUnsettled(change), Leads(*change.node));
    });
  }

  absl::StatusOr<Switch> Run() && {
    ASSIGN_OR_RETURN(KeeperUpgrade keepers, PlanKeepers(request_, survey_, target_));
    ASSIGN_OR_RETURN(std::optional<engine::Step> kubeadm, PlanKubeadm());
    const bool cancels = seen_.downgrading && target_.server.Series() > kOldestSeries;
    Describe();
    plan_.warnings = keepers.warnings;
    if (moves_.empty() && keepers.restarts.empty() && keepers.need_tarball.empty() && !kubeadm &&
        !cancels && !survey_.unfinished) {
      plan_.summary = "Nothing to do.";
      return Switch{std::move(plan_), target_.server};
    }
    const auto driller = std::ranges::find_if(
        target_.changes, [&](const Change& change) { return CanDrill(*change.node); });
    if (driller == target_.changes.end()) {
      return absl::InvalidArgumentError(
          "no host has a keeper that can take a snapshot and run a drill: run `engram-keeper "
          "protect` first");
    }
    RETURN_IF_ERROR(Warn());

    // A member that an earlier run has left halfway comes before all that needs every member.
    const bool resumes = !moves_.empty() && IsUnsettled(moves_.front()) && !NeedsDowngrade();
    if (!resumes && !moves_.empty() && survey_.nodes.size() > 1) Add(CompareStep(survey_.nodes));
    RETURN_IF_ERROR(Supply(keepers));
    if (!moves_.empty()) Add(FlagsStep(moves_, target_.server));
    if (cancels) Add(CancelDowngradeStep(survey_.nodes));
    const size_t resumed = resumes ? 1 : 0;
    if (resumes) AddMove(0);
    if (moves_.size() > resumed) AddProof(*driller);
    RETURN_IF_ERROR(BringTarball(keepers.need_tarball));
    for (engine::Step& step : keepers.restarts) Add(std::move(step));
    for (size_t i = resumed; i < moves_.size(); ++i) AddMove(i);
    if (kubeadm) Add(*std::move(kubeadm));
    AddLastChecks(*driller->node);
    return Switch{std::move(plan_), target_.server};
  }

 private:
  void Add(engine::Step step) { plan_.steps.push_back(std::move(step)); }

  bool Runs(const Change& change) const {
    const auto server = seen_.servers.find(change.node->name);
    return server != seen_.servers.end() && server->second.IsLike(target_.server);
  }

  // Its kubelet may stop it at any time, or has done so.
  bool IsUnsettled(const Change& change) const {
    return MovingFrom(*change.node) || (change.pod && !change.definition && !Runs(change));
  }

  static Version VersionBefore(const Node& node) {
    if (const std::optional<Version> noted = MovingFrom(node)) return *noted;
    return VersionOf(node.host.response->version);
  }

  bool Raises(const Change& change) const {
    return VersionBefore(*change.node).Series() < target_.server.Series();
  }

  bool CanDrill(const Node& node) const {
    return HasKeeper(node, request_.cluster) && !provision::ProgramsVersion(node).empty() &&
           (node.keeper->encryption.none() || !node.keeper->encryption.identity_file.empty());
  }

  // The cluster's version rises by itself once no member is older, unless a downgrade holds it.
  bool NeedsDowngrade() const {
    const Version series = target_.server.Series();
    bool is_held = seen_.downgrading || series == kEngramSeries;
    for (const Node& node : survey_.nodes) {
      const std::optional<engine::Response>& response = node.host.response;
      if (response && VersionOf(response->storage_version) > series) return true;
      is_held = is_held || !response || VersionOf(response->version).Series() <= series;
    }
    return !is_held;
  }

  void Describe() {
    plan_.summary = fmt::format("Switch {} to {}.", request_.cluster, target_.server.Text());
    if (target_.image) plan_.summary += fmt::format(" The image is {}.", target_.image->name);
    plan_.found = {{"MEMBER", "HOST", "RUNS", "ROLE", "KEEPER"}};
    for (const Node& node : survey_.nodes) {
      const auto server = seen_.servers.find(node.name);
      const bool serves = server != seen_.servers.end();
      const std::optional<ImageName> image = ParseImageName(provision::KeeperImage(node));
      const std::string keeper = image ? image->server.engram : provision::ProgramsVersion(node);
      plan_.found.push_back({node.name, node.destination, serves ? server->second.Text() : "-",
                             MovingFrom(node) ? "being moved"
                             : Leads(node)    ? "leader"
                                              : "follower",
                             HasKeeper(node, request_.cluster) ? keeper : "-"});
    }
  }

  absl::Status Warn() {
    for (const Change& change : moves_) {
      const Node& node = *change.node;
      for (const std::string& warning : change.warnings)
        plan_.warnings.push_back(fmt::format("{}: {}", node.name, warning));
      if (!change.pod && !change.definition && !change.relinks && !MovingFrom(node)) {
        plan_.warnings.push_back(fmt::format(
            "{}: its old program was replaced already, so its member cannot be put back",
            node.name));
      }
      if (NeedsDowngrade() && !seen_.servers.contains(node.name)) {
        return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                                "{}: its member is down, and a downgrade needs all: switch to "
                                "Engram or to etcd 3.7 first",
                                node.name);
      }
    }
    if (!moves_.empty() && survey_.nodes.size() < 3) {
      plan_.warnings.push_back(
          fmt::format("with only {}, the cluster is unavailable while one restarts",
                      text::Counted(survey_.nodes.size(), "member")));
    }
    return absl::OkStatus();
  }

  // What the checks need. A unit's server comes with the tarball.
  absl::Status Supply(const KeeperUpgrade& keepers) {
    std::vector<Node> need_image;
    std::vector<const Node*> need_server;
    for (const Change& change : target_.changes) {
      if (change.pod || std::ranges::count(keepers.need_image, change.node) > 0)
        need_image.push_back(*change.node);
      if (change.needs_tarball) need_server.push_back(change.node);
    }
    if (target_.image) RETURN_IF_ERROR(provision::BringImage(*target_.image, need_image, &plan_));
    return BringTarball(need_server);
  }

  absl::Status BringTarball(const std::vector<const Node*>& nodes) {
    std::vector<Node> lacking;
    for (const Node* node : nodes) {
      if (given_tarball_.insert(node).second) lacking.push_back(*node);
    }
    return provision::BringPrograms(request_.release, lacking, &plan_);
  }

  void AddProof(const Change& driller) {
    Add(BackupStep(*driller.node, request_.cluster));
    if (NeedsDowngrade()) {
      // The older server opens only a snapshot that was taken afterwards.
      Add(DowngradeStep(survey_.nodes, target_.server.Series()));
      Add(BackupStep(*driller.node, request_.cluster));
    }
    Add(DrillStep(driller, target_.server, request_.cluster));
    if (NeedsDowngrade()) plan_.steps.back().undo = CancelDowngradeStep(survey_.nodes).tasks;
  }

  void AddMove(size_t index) {
    const Change& change = moves_[index];
    // A member that is not moved later, so that the leadership changes hands once.
    const Node* heir = nullptr;
    for (const Node& node : survey_.nodes) {
      const bool is_ahead =
          std::any_of(moves_.begin() + static_cast<ptrdiff_t>(index), moves_.end(),
                      [&](const Change& later) { return later.node == &node; });
      if (!is_ahead && heir == nullptr) heir = &node;
    }
    if (heir == nullptr && index + 1 < moves_.size()) heir = moves_.back().node;
    engine::Step step =
        MoveStep(change, target_.server, VersionBefore(*change.node), survey_.nodes, heir);
    const auto raises = [&](const Change& one) { return Raises(one); };
    if (Raises(change) && !MovingFrom(*change.node) &&
        std::none_of(moves_.begin() + static_cast<ptrdiff_t>(index) + 1, moves_.end(), raises)) {
      const std::string old = VersionBefore(*change.node).SeriesText();
      step.question = fmt::format(
          "{0} is the last member on etcd {1}. Going on raises the cluster's version to {2}, and "
          "ends the direct way back: a return to etcd {1} then needs a downgrade, which `switch` "
          "includes. The cluster can also stay as it is now.",
          change.node->name, old, target_.server.Series().SeriesText());
      step.title += fmt::format(", which ends the direct way back to etcd {}", old);
    }
    Add(std::move(step));
  }

  absl::StatusOr<std::optional<engine::Step>> PlanKubeadm() const {
    const auto found = std::ranges::find_if(target_.changes, [](const Change& change) {
      return change.pod && change.node->setup.api_server;
    });
    if (found == target_.changes.end()) return std::optional<engine::Step>();
    const KubeadmWish wish{.image = *ParseImageName(found->pod->image),
                           .record = found->pod->record,
                           .etcd_image = target_.etcd_image};
    // It cannot be read while a lone member is down.
    bool is_due = seen_.kubeadm_config.is_null() && survey_.unfinished;
    if (!seen_.kubeadm_config.is_null()) {
      ASSIGN_OR_RETURN(const nlohmann::json patch, KubeadmPatch(seen_.kubeadm_config, wish));
      is_due = !patch.is_null();
    }
    return is_due ? std::optional(KubeadmStep(*found->node, wish)) : std::nullopt;
  }

  void AddLastChecks(const Node& driller) {
    Add(FinalCheckStep(survey_.nodes, target_.server));
    std::vector<const Node*> bundling;
    for (const Node& node : survey_.nodes) {
      if (HasKeeper(node, request_.cluster) && !provision::ProgramsVersion(node).empty() &&
          !node.keeper->FindCluster(request_.cluster)->bundle.paths.empty()) {
        bundling.push_back(&node);
      }
    }
    if (!bundling.empty()) Add(BundleStep(bundling, request_.cluster));
    if (!seen_.is_protected &&
        !(survey_.unfinished && survey_.unfinished->notes.contains(kWasProtectedNote))) {
      plan_.warnings.emplace_back(
          "the cluster is not protected, and a switch does not change that: see `engram-keeper "
          "status`");
      Add(BackupStep(driller, request_.cluster));
      return;
    }
    plan_.notes[kWasProtectedNote] = "yes";
    std::vector<Node> keepers;
    for (const Node& node : survey_.nodes) {
      if (HasKeeper(node, request_.cluster)) keepers.push_back(node);
    }
    Add(provision::AwaitProtected(keepers, request_.cluster, provision::Drill::kFresh));
  }

  const Request& request_;
  const engine::Survey& survey_;
  const Seen& seen_;
  const Target target_;
  std::vector<Change> moves_;  // in their order
  std::set<const Node*> given_tarball_;
  engine::Plan plan_;
};

Switch PlanByHand(const Request& request, const engine::Survey& survey, std::string why) {
  std::vector<std::string> members;
  for (const bool leader : {false, true}) {
    for (const Node& node : survey.nodes) {
      if (Leads(node) == leader) members.push_back(node.name);
    }
  }
  return {.plan = {.summary = fmt::format("Switch {} to {} by hand.", request.cluster,
                                          request.to_etcd ? "etcd" : "Engram"),
                   .steps = StepsByHand(members, request.to_etcd, request.cluster),
                   .only_by_hand = std::move(why)}};
}

}  // namespace

absl::StatusOr<Switch> PlanSwitch(const Request& request, const engine::Survey& survey,
                                  const Seen& seen) {
  for (const Node& node : survey.nodes) {
    // A host that is none of the cluster's is refused below.
    std::string why = node.member.peer_urls.empty() ? "" : WhyOnlyByHand(node);
    if (!why.empty()) return PlanByHand(request, survey, std::move(why));
  }
  RETURN_IF_ERROR(CheckMembers(survey, seen));
  ASSIGN_OR_RETURN(Target target, ChooseTarget(request, survey, seen));
  RETURN_IF_ERROR(CheckVersions(survey, target.server));
  return Planner(request, survey, seen, std::move(target)).Run();
}

}  // namespace switchover
