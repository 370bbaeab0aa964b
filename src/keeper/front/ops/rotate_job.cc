#include "ops/rotate_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "engine/remote.h"
#include "ops/recover_keys.h"
#include "provision/keeper_steps.h"
#include "repository/signature_lists.h"
#include "text/escape.h"
#include "text/format.h"

namespace ops {
namespace {

// Later, the same command may be meant for another theft, and must replace the keys again.
constexpr base::Duration kSameRotationWithin = std::chrono::hours(1);

const char* RenewalCommand(Renewal why) {
  if (why == Renewal::kStolen) return "keys rotate --stolen";
  return why == Renewal::kUpgrade ? "keys upgrade" : "keys rotate";
}

// A store's logs are cut and signed in its own way, so no other store can stand in for it.
absl::StatusOr<FoldersOfKeepers> ReadFoldersOfKeepers(const engine::Fleet& fleet,
                                                      const std::string& cluster,
                                                      const std::vector<engine::Node>& keepers) {
  FoldersOfKeepers folders;
  for (const engine::Node& node : keepers) {
    for (const std::string& name : node.keeper->FindCluster(cluster)->stores) {
      const std::string& path = node.keeper->FindStore(name)->path;
      if (path.empty()) continue;
      const std::string folder = engine::Quote(path);
      const auto lines = fleet.remote(node.destination)
                             .Run(fmt::format("[ -d {} ] || exit 0\n{}", folder,
                                              repository::SignatureLinesScript(folder, cluster)));
      if (!lines.ok()) return base::Annotate(lines.status(), node.name + ": " + path);
      if (!lines->empty()) folders.paths.insert(path);
      folders.signature_lines += *lines;
    }
  }
  return folders;
}

class RotationPlanner {
 public:
  RotationPlanner(Renewal why, std::optional<OpenedKit>* kit) : why_(why), kit_(*kit) {}

  absl::Status Plan(const Context& context, const engine::Survey& survey,
                    const std::vector<engine::Node>& keepers, engine::Plan* plan) {
    const std::string& cluster = context.cluster.name;
    ASSIGN_OR_RETURN(const config::Kit given, ReadKit(context.env.files, context.kit));
    if (why_ != Renewal::kStolen && given.signing) RETURN_IF_ERROR(CheckKitIsNotStolen(context));
    const auto knows_kit = [&](const engine::Node& node) {
      return node.keeper->kit_signer == given.Signer();
    };
    if (why_ == Renewal::kUpgrade && given.signing && !survey.unfinished && !keepers.empty() &&
        std::ranges::all_of(keepers, knows_kit)) {
      plan->summary = fmt::format("The kit signs for the keepers of {} already.", cluster);
      return absl::OkStatus();
    }
    const std::optional<OpenedKit> begun = KitOfEarlierRun(context, survey);
    plan->summary = begun ? fmt::format("Finishing `{}` for cluster {}, begun by {}.",
                                        RenewalCommand(why_), cluster, survey.unfinished->by)
                          : Summary(cluster, keepers.size());
    if (begun) {
      kit_ = begun;
    } else {
      plan->notes = {{"command", RenewalCommand(why_)},
                     {"began", base::Rfc3339(context.env.clock.Wall())},
                     {"signer", ""}};
      plan->steps.push_back(BeginStep(context, keepers));
    }
    for (const engine::Node& node : keepers) plan->steps.push_back(KeeperStep(context, node));
    const auto finish = [this, &context, keepers,
                         gone = survey.gone](const engine::Doing& doing) -> absl::Status {
      FoldersOfKeepers folders;
      if (why_ == Renewal::kStolen) {
        ASSIGN_OR_RETURN(folders, ReadFoldersOfKeepers(doing.fleet, context.cluster.name, keepers));
      }
      RETURN_IF_ERROR(FinishRotation(WithNewKit(context), folders));
      return RetireKeepersOf(WithNewKit(context), gone, doing.say);
    };
    plan->steps.push_back(
        {.title = why_ == Renewal::kStolen
                      ? "Sign the list of what the old keys have written, for the last time"
                      : "Record in the stores that every keeper is changed",
         .tasks = {{.action = engine::Call{finish, "# The first command has done this."}}}});
    for (const engine::Node& node : keepers) {
      if (why_ != Renewal::kStolen || node.setup.keeper == engine::Service::kUnknown) continue;
      plan->steps.push_back(provision::RestartKeeper(node, cluster, {}));
      plan->steps.back().title += ", so that it reads that list";
    }
    if (!keepers.empty())
      plan->steps.push_back(provision::AwaitProtected(keepers, cluster, provision::Drill::kFresh));
    return absl::OkStatus();
  }

  bool Continues(const Context& context, const engine::Survey& survey) const {
    return KitOfEarlierRun(context, survey).has_value();
  }

  absl::Status RunWithoutHosts(const Context& context, const engine::Progress& say) {
    if (!kit_.has_value()) {
      ASSIGN_OR_RETURN(kit_,
                       BeginRotation(context, why_, {{.cluster = context.cluster.name}}, busy_));
      TellOfKit(say, *kit_);
    }
    return FinishRotation(WithNewKit(context));
  }

  void LeaveAlone(const std::string& cluster, const absl::Status& why) { busy_[cluster] = why; }

 private:
  std::string Summary(const std::string& cluster, size_t count) const {
    const std::string keepers = text::Counted(count, "keeper");
    if (why_ == Renewal::kUpgrade)
      return fmt::format("Cluster {}: the kit gets a key that signs for its {}.", cluster, keepers);
    if (why_ == Renewal::kRoutine)
      return fmt::format("Cluster {}: new keys for {}. No backup is rewritten.", cluster, keepers);
    return fmt::format(
        "Cluster {}: a new kit, and new keys for {}; the old ones are revoked. Leave out a host "
        "that "
        "the thief may still have, with --gone NAME.",
        cluster, keepers);
  }

  // The stores cannot tell a rotation that lacks only its drill from one that is long finished.
  std::optional<OpenedKit> KitOfEarlierRun(const Context& context,
                                           const engine::Survey& survey) const {
    if (!survey.unfinished) return std::nullopt;
    std::map<std::string, std::string> notes = survey.unfinished->notes;
    const catalog::Time began = base::ParseRfc3339(notes["began"]).value_or(catalog::Time(0));
    if (notes["command"] != RenewalCommand(why_) ||
        context.env.clock.Wall() - began > kSameRotationWithin) {
      return std::nullopt;
    }
    const std::string beside =
        base::JoinPath(FolderOfKit(context.kit), base::BaseName(notes["kit"]));
    for (const std::string& path : {context.kit, beside}) {
      const absl::StatusOr<config::Kit> kit = ReadKit(context.env.files, path);
      if (!kit.ok() || !kit->signing || kit->Signer() != notes["signer"]) continue;
      OpenedKit opened = OpenedAs(path, *kit, context.config);
      opened.must_be_saved = path != context.kit;
      return opened;
    }
    return std::nullopt;
  }

  Context WithNewKit(const Context& context) const {
    return kit_->ContextOf(context.env, context.cluster.name, context.messages);
  }

  // An earlier cluster of this run has made the new kit. If that is the one given, or this cluster
  // has it from a run in which another failed, beginning again would count as a further theft.
  absl::StatusOr<bool> IsCoveredByNewKit(const Context& context,
                                         const std::vector<engine::Node>& keepers) const {
    if (why_ != Renewal::kStolen || !kit_.has_value()) return false;
    ASSIGN_OR_RETURN(const config::Kit kit, ReadKit(context.env.files, kit_->path));
    return kit_->path == context.kit || std::ranges::all_of(keepers, [&](const engine::Node& node) {
             return node.keeper->kit_signer == kit.Signer();
           });
  }

  engine::Step BeginStep(const Context& context, const std::vector<engine::Node>& keepers) {
    ClusterKeepers found{.cluster = context.cluster.name};
    for (const engine::Node& node : keepers) found.keepers.push_back(FoundKeeperOf(node));
    const auto begin = [this, &context, keepers,
                        found](const engine::Doing& doing) -> absl::Status {
      ASSIGN_OR_RETURN(const bool covered, IsCoveredByNewKit(context, keepers));
      if (!covered) {
        ASSIGN_OR_RETURN(kit_, BeginRotation(context, why_, {found}, busy_));
      }
      TellOfKit(doing.say, *kit_);
      ASSIGN_OR_RETURN(const config::Kit kit, ReadKit(context.env.files, kit_->path));
      RETURN_IF_ERROR(doing.note("kit", base::BaseName(kit_->path)));
      return doing.note("signer", kit.Signer());
    };
    const std::string command = fmt::format("engram-keeper {} --kit {}", RenewalCommand(why_),
                                            text::ShellQuote(context.kit));
    const char* const titles[] = {
        "Write a kit that can sign, and endorse the keepers' keys",
        "Make a new identity, and add it to the keyring in the stores",
        "Write a new kit, sign the list of the existing backups, and revoke the old keys"};
    return {.title = titles[static_cast<size_t>(why_)],
            .tasks = {{.action = engine::Call{begin, ByHandText(command, keepers)}}}};
  }

  engine::Step KeeperStep(const Context& context, const engine::Node& node) {
    const auto renew = [this, &context, node](const engine::Doing& doing) -> absl::Status {
      ASSIGN_OR_RETURN(const KeeperChange change,
                       RenewKeeper(WithNewKit(context), FoundKeeperOf(node)));
      if (change.empty() && !provision::RestartIsDue(node)) return absl::OkStatus();
      // Until the last list, what the old keys still write is missing from their logs, so no keeper
      // can say that all is well.
      return ChangeKeeper(doing, node, context.cluster.name, change, {},
                          /*await_backups=*/why_ != Renewal::kStolen);
    };
    const std::string by_hand = fmt::format(
        "# Put back {} and its key files if they were changed elsewhere, and restart the keeper.",
        node.setup.keeper_config);
    return {.title = fmt::format("{} the keeper of {}, and restart it",
                                 why_ == Renewal::kUpgrade ? "Name the kit to" : "Give new keys to",
                                 node.name),
            .tasks = {{node.name, node.destination, engine::Call{renew, by_hand}, "done"}}};
  }

  const Renewal why_;
  std::optional<OpenedKit>& kit_;
  BusyClusters busy_;
};

}  // namespace

absl::StatusOr<KeepersResult> RotateKeys(const std::vector<Context>& clusters,
                                         const KeepersRequest& request, Renewal why) {
  KeepersResult result;
  RotationPlanner planner(why, &result.kit);
  KeeperJob job{.name = why == Renewal::kUpgrade ? "keys upgrade" : "keys rotate",
                .is_urgent = why == Renewal::kStolen,
                .plan = std::bind_front(&RotationPlanner::Plan, &planner),
                .continues = std::bind_front(&RotationPlanner::Continues, &planner)};
  if (why == Renewal::kStolen) {
    if (!clusters.empty() && !clusters.front().kit.empty())
      RETURN_IF_ERROR(CheckLaterKits(clusters.front()));
    job.leave_alone = std::bind_front(&RotationPlanner::LeaveAlone, &planner);
    job.summary_without_hosts =
        "no host is left. Its keys are revoked, and the backups made so far stay trusted.";
    job.run_without_hosts = std::bind_front(&RotationPlanner::RunWithoutHosts, &planner);
  }
  ASSIGN_OR_RETURN(result.job, RunKeeperJob(clusters, request, job));
  return result;
}

}  // namespace ops
