#include "protect/plan.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <iterator>
#include <memory>
#include <span>
#include <utility>

#include "base/status.h"
#include "config/kit.h"
#include "engine/remote.h"
#include "engine/scripts.h"
#include "protect/new_keeper.h"
#include "protect/refusals.h"
#include "provision/supply.h"
#include "text/escape.h"
#include "text/format.h"

namespace protect {
namespace {

using engine::Node;

constexpr char kUpgradeNote[] = "upgrades the kit";
// A drill's db and its defragmented copy, beside a snapshot and its compressed copy.
constexpr uint64_t kDbsInStateDir = 4;
constexpr uint64_t kApiServerCopyBytes = uint64_t{128} << 20;

std::string NamesOf(std::span<const Node> nodes) {
  std::string names;
  for (const Node& node : nodes) names += (names.empty() ? "" : ", ") + node.name;
  return names;
}

bool LacksKitSigner(const Node& node) { return HasKeeper(node) && node.keeper->kit_signer.empty(); }

// A tag that names no release is the operator's own. If the keeper knows the kit, it is new enough.
bool HasCurrentImage(const Node& node, const std::string& version) {
  constexpr std::string_view kMark = "-engram.";
  const std::string image = provision::KeeperImage(node);
  const size_t mark = image.rfind(kMark);
  if (image.empty() || !HasKeeper(node)) return false;
  if (mark == std::string::npos) return !LacksKitSigner(node);
  return !IsOlderRelease(image.substr(mark + kMark.size()), version);
}

engine::Plan PlanByHand(const engine::Survey& survey, const Request& request, const Node& foreign) {
  std::string init = "engram-keeper init --name " + text::ShellQuote(request.cluster);
  for (const config::Store& store : request.stores)
    init += " --store " + text::ShellQuote(config::PortableLocation(store).location);
  for (const config::Store& store : request.stores) {
    for (const std::string& option : config::PortableLocation(store).options)
      init += " --store-option " + text::ShellQuote(option);
    if (store.path.empty()) break;
  }
  const auto step = [](std::string title, const std::string& where, std::string lines) {
    return engine::Step{.title = std::move(title),
                        .tasks = {{"", where, engine::Call{.by_hand = std::move(lines)}}}};
  };
  const std::string& first = survey.nodes.front().destination;
  return {
      .summary = fmt::format("Protect {} by hand.", request.cluster),
      .steps = {step("Install the programs on each member's host", first,
                     "# Install the packages or the tarball, as docs/install.md says"),
                step("Set up the first keeper, and store its recovery kit outside the cluster",
                     first,
                     "# Put in the members' client URLs and certificates; docs/distributions.md "
                     "has those of k3s, RKE2, Kubespray and Talos\n" +
                         init +
                         " --endpoints URLS --cacert FILE --cert FILE --key FILE --systemd\n"
                         "systemctl daemon-reload && systemctl enable --now engram-keeper"),
                step("On each further host, run the command that `init` printed", first,
                     "cat /etc/engram-keeper/join-command"),
                step("Wait until a drill has passed", first,
                     "until engram-keeper status --check; do sleep 5; done")},
      .only_by_hand = foreign.name + " has neither a static pod of etcd nor Engram's unit"};
}

class Planner {
 public:
  Planner(const engine::Survey& survey, const Request& request, const Findings& findings,
          const KitWork& kit)
      : survey_(survey), request_(request), findings_(findings), kit_(kit) {
    for (const Node& node : survey.nodes) {
      all_.push_back(HasKeeper(node) ? node : WithKeeper(survey, request, node));
      (HasKeeper(node) ? old_ : new_).push_back(all_.back());
    }
  }

  absl::StatusOr<engine::Plan> Run() {
    RETURN_IF_ERROR(DecideUpgrade());
    ChooseImage();
    // What may be refused comes first: a pull changes no set-up, and the kit no node.
    const bool pulls = image_.path.empty();
    if (pulls) RETURN_IF_ERROR(AddImage());
    AddKit();
    if (!pulls) RETURN_IF_ERROR(AddImage());
    RETURN_IF_ERROR(AddPrograms());
    for (const Node& node : old_) RETURN_IF_ERROR(AddRenewal(node));
    if (upgrades_) AddKitCall("Record in the stores that the kit signs", kit_.finish_upgrade);
    RETURN_IF_ERROR(AddNewKeepers());
    AddFinalCheck();
    Describe();
    return std::move(plan_);
  }

 private:
  const Probe& ProbeOf(const Node& node) const { return findings_.nodes.at(node.destination); }

  // The keepers still get this release, and go on with the keys that they have.
  absl::Status DecideUpgrade() {
    upgrades_ = UpgradesKit(survey_) && findings_.upgradable.ok();
    if (upgrades_) plan_.notes[kUpgradeNote] = "yes";
    if (upgrades_ || !UpgradesKit(survey_)) return absl::OkStatus();
    const std::string line = fmt::format(
        "the kit cannot be given a signing key here ({}): run this on a machine that reaches the "
        "stores",
        base::Message(findings_.upgradable));
    if (!new_.empty()) return absl::UnavailableError(line);
    plan_.warnings.push_back(line);
    return absl::OkStatus();
  }

  // The one that was named, else that of the keepers which are up to date, else the release's.
  void ChooseImage() {
    const std::optional<provision::Image>& given = request_.release.image;
    image_ = given.value_or(provision::Image{.name = request_.default_image});
    image_is_named_ = given && given->path.empty();
    const auto current = std::ranges::find_if(
        old_, [&](const Node& node) { return HasCurrentImage(node, request_.version); });
    if (!image_is_named_ && current != old_.end() &&
        provision::KeeperImage(*current) != image_.name)
      image_ = {.name = provision::KeeperImage(*current)};
  }

  bool GetsImage(const Node& node) const {
    if (node.setup.keeper != engine::Service::kStaticPod) return false;
    if (provision::KeeperImage(node) == image_.name) return !ProbeOf(node).keeper.has_value();
    return image_is_named_ || !HasCurrentImage(node, request_.version);
  }

  // Another build under the same name stays: the node's member may run from it.
  absl::Status AddImage() {
    std::vector<Node> lacking;
    std::ranges::copy_if(all_, std::back_inserter(lacking), [&](const Node& node) {
      return GetsImage(node) && !provision::HasImage(node, {.name = image_.name});
    });
    if (lacking.empty() || image_is_named_ || !image_.path.empty() ||
        !image_.name.starts_with("localhost/")) {
      return provision::BringImage(image_, lacking, &plan_);
    }
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "{}: it lacks the image {}, whose archive engram-*-oci.tar is not in "
                            "{}: put it there, or give --from or --image",
                            lacking.front().name, image_.name, request_.release.folder);
  }

  bool GetsPrograms(const Node& node) const {
    return provision::ProgramsVersion(node) != request_.version;
  }

  absl::Status AddPrograms() {
    std::vector<Node> lacking;
    std::ranges::copy_if(survey_.nodes, std::back_inserter(lacking),
                         [&](const Node& node) { return GetsPrograms(node); });
    return provision::BringPrograms(request_.release, lacking, &plan_);
  }

  void AddKitCall(std::string title, const std::function<absl::Status()>& work) {
    const engine::Call call{[&work](const engine::Doing&) { return work(); },
                            "# Only this command does that; by hand, `init` makes the kit"};
    plan_.steps.push_back({.title = std::move(title), .tasks = {{.action = call}}});
  }

  void AddKit() {
    const Kit& kit = request_.kit;
    if (upgrades_) {
      AddKitCall(fmt::format("Give the recovery kit a signing key, in a copy beside {}", kit.path),
                 kit_.begin_upgrade);
    } else if (!new_.empty() && !kit.exists) {
      AddKitCall(fmt::format("Make the recovery kit {}, which stays on this machine", kit.path),
                 kit_.open);
    } else if (OpensKit(survey_, kit)) {
      AddKitCall(kit.has_cluster || !old_.empty()
                     ? fmt::format("Open the recovery kit {}", kit.path)
                     : fmt::format("Add {} to the recovery kit {}", request_.cluster, kit.path),
                 kit_.open);
    }
  }

  engine::Task UpgradeTask(const Node& node) const {
    const auto run = [&kit = kit_, node, token = survey_.token](const engine::Doing& doing) {
      const absl::StatusOr<FileChanges> changes = kit.upgrade(node);
      if (!changes.ok()) return changes.status();
      std::string script = fmt::format(": >{}\n", provision::kRestartMark);
      for (const std::string& path : changes->remove)
        script += fmt::format("rm -f {}\n", engine::Quote(path));
      return doing.fleet.remote(node.destination)
          .Change(script + engine::kRunInput, {.input = engine::PutScript(changes->write, token)});
    };
    return {node.name, node.destination,
            engine::Call{run, "# Add the kit's `kit_signer` to " + node.setup.keeper_config}};
  }

  absl::Status AddRenewal(const Node& node) {
    ASSIGN_OR_RETURN(
        std::vector<engine::Put> puts,
        provision::DaemonFiles(node, *node.keeper, GetsImage(node) ? image_.name : ""));
    const bool gets_signer = upgrades_ && LacksKitSigner(node);
    const bool new_program = node.setup.keeper == engine::Service::kUnit && GetsPrograms(node);
    std::vector<std::string> rewritten;
    for (const engine::Put& put : puts) rewritten.push_back(put.path);
    if (gets_signer) rewritten.push_back(node.setup.keeper_config);
    if (rewritten.empty() && !new_program && !provision::RestartIsDue(node))
      return absl::OkStatus();
    engine::Step step = provision::RestartKeeper(node, request_.cluster, std::move(puts));
    // After the new image: the old one would refuse the new configuration.
    if (gets_signer) step.tasks.insert(step.tasks.end() - 2, UpgradeTask(node));
    if (!rewritten.empty()) {
      step.title = fmt::format("Rewrite {} on {}, and restart its keeper",
                               fmt::join(rewritten, " and "), node.name);
    }
    plan_.steps.push_back(std::move(step));
    return absl::OkStatus();
  }

  // One node after another, since several may have the same folder.
  engine::Step KeysStep(const std::vector<std::shared_ptr<NewKeys>>& keys) const {
    const auto run = [&kit = kit_, keys, nodes = new_,
                      all = all_](const engine::Doing& doing) -> absl::Status {
      for (size_t i = 0; i < nodes.size(); ++i) {
        ASSIGN_OR_RETURN(*keys[i], kit.issue(nodes[i]));
      }
      ASSIGN_OR_RETURN(const std::vector<engine::Put> records, kit.records());
      for (size_t i = 0; !records.empty() && i < all.size(); ++i) {
        RETURN_IF_ERROR(base::Annotate(
            doing.fleet.remote(all[i].destination)
                .Change(engine::kRunInput, {.input = engine::PutScript(records, /*token=*/"")}),
            all[i].name));
      }
      return absl::OkStatus();
    };
    return {.title = fmt::format("Make keys for {}, and record in the stores that the kit trusts "
                                 "them",
                                 NamesOf(new_)),
            .tasks = {{.action = engine::Call{run, "# Only this command does that"}}}};
  }

  // The first keeper of all goes alone: it gives the stores their ids.
  absl::Status AddNewKeepers() {
    if (new_.empty()) return absl::OkStatus();
    ASSIGN_OR_RETURN(const provision::StoreAccess access, AccessOfNewKeepers(survey_, request_));
    std::vector<std::shared_ptr<NewKeys>> keys(new_.size());
    std::ranges::generate(keys, [] { return std::make_shared<NewKeys>(); });
    plan_.steps.push_back(KeysStep(keys));
    std::string given = "its keys";
    for (const provision::StoreFile& file : access.files) given += " and " + file.what;
    for (size_t first = 0, count = 0; first < new_.size(); first += count) {
      count = first == 0 && old_.empty() ? 1 : new_.size() - first;
      engine::Step step{.title =
                            fmt::format("Start a keeper on {}, with {}",
                                        NamesOf(std::span(new_).subspan(first, count)), given)};
      for (size_t i = first; i < first + count; ++i) {
        const Node& node = new_[i];
        std::ranges::move(SetUpKeeper(node, InitWords(survey_, request_, access, image_.name, node),
                                      access, keys[i], survey_.token),
                          std::back_inserter(step.tasks));
        plan_.room.push_back(
            {node.destination, node.keeper->state_dir,
             kDbsInStateDir * node.host.db_bytes + (GetsPod(node) ? kApiServerCopyBytes : 0)});
        if (!node.host.files.contains(node.setup.keeper_config)) continue;
        plan_.warnings.push_back(fmt::format(
            "{}: nothing runs its {}, so it gets a new one; the old one stays beside it", node.name,
            node.setup.keeper_config));
      }
      plan_.steps.push_back(std::move(step));
    }
    return absl::OkStatus();
  }

  // After a failed drill the daemons pause for minutes, so the step runs one itself.
  void AddFinalCheck() {
    bool is_protected = true, drill_failed = false;
    for (const Node& node : all_) {
      const provision::KeeperState state = ProbeOf(node).keeper.value_or(provision::KeeperState());
      const config::Cluster* const cluster = node.keeper->FindCluster(request_.cluster);
      is_protected = is_protected && state.is_protected &&
                     (state.tested || (cluster != nullptr && cluster->drill.every.count() == 0));
      drill_failed = drill_failed || state.drill_failed;
    }
    if (plan_.steps.empty() && is_protected && !survey_.unfinished) return;
    plan_.steps.push_back(provision::AwaitProtected(
        all_, request_.cluster, drill_failed ? provision::Drill::kFresh : provision::Drill::kAny));
  }

  std::string KeeperFound(const Node& node) const {
    if (!HasKeeper(node)) return "none";
    const std::optional<provision::KeeperState>& state = ProbeOf(node).keeper;
    return !state ? "does not respond" : state->is_protected ? "protected" : "at risk";
  }

  void Describe() {
    std::vector<std::string> stores;
    stores.reserve(request_.stores.size());
    for (const config::Store& store : request_.stores)
      stores.push_back(config::PortableLocation(store).location);
    plan_.summary =
        plan_.steps.empty()
            ? "There is nothing to do."
            : fmt::format("Protect {} with {}, and keep its backups in {}.", request_.cluster,
                          text::Counted(all_.size(), "keeper"), fmt::join(stores, " and "));
    plan_.found = {{"MEMBER", "HOST", "VERSION", "DB", "KEEPER"}};
    for (const Node& node : survey_.nodes) {
      plan_.found.push_back({node.name, node.destination, node.host.response->version,
                             text::SizeText(node.host.db_bytes), KeeperFound(node)});
    }
    for (const Node& node : old_) {
      const std::string& own = node.keeper->FindCluster(request_.cluster)->policy.like;
      if (!request_.policy.empty() && own != request_.policy) {
        plan_.warnings.push_back(
            fmt::format("{}: its keeper keeps the policy {}; to change that, edit {}", node.name,
                        own, node.setup.keeper_config));
      }
    }
  }

  const engine::Survey& survey_;
  const Request& request_;
  const Findings& findings_;
  const KitWork& kit_;
  std::vector<Node> all_, old_, new_;  // as they will be; with a keeper now, and without
  bool upgrades_ = false;
  provision::Image image_;
  bool image_is_named_ = false;  // by --image
  engine::Plan plan_;
};

}  // namespace

bool UpgradesKit(const engine::Survey& survey) {
  return std::ranges::any_of(survey.nodes, LacksKitSigner) ||
         (survey.unfinished && survey.unfinished->notes.contains(kUpgradeNote));
}

bool IssuesKeys(const engine::Survey& survey) {
  return !std::ranges::all_of(survey.nodes, HasKeeper);
}

bool OpensKit(const engine::Survey& survey, const Kit& kit) {
  return !UpgradesKit(survey) && (IssuesKeys(survey) || (survey.unfinished && !kit.signer.empty()));
}

absl::StatusOr<engine::Plan> Decide(const engine::Survey& survey, const Request& request,
                                    const Findings& findings, const KitWork& kit) {
  for (const Node& node : survey.nodes) {
    if (node.setup.service != engine::Service::kUnknown) continue;
    if (survey.cluster_id == 0 || !node.member.peer_urls.empty())
      return PlanByHand(survey, request, node);
    return absl::AlreadyExistsError(node.name +
                                    ": it runs no member of this cluster: check --host");
  }
  RETURN_IF_ERROR(CheckFit(survey, request, findings));
  return Planner(survey, request, findings, kit).Run();
}

}  // namespace protect
