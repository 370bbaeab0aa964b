#include "ops/move_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "provision/keeper_steps.h"
#include "provision/store_access.h"
#include "text/escape.h"
#include "text/format.h"

namespace ops {
namespace {

constexpr base::Duration kTellCopyEvery = std::chrono::seconds(10);

class MovePlanner {
 public:
  MovePlanner(const StoreMove& move, config::Store to, std::optional<OpenedKit>* kit)
      : move_(move),
        to_(std::move(to)),
        place_(config::PortableLocation(to_).location),
        kit_(*kit) {}

  std::string Facts() const {
    if (to_.path.empty()) return "";
    return fmt::format("[ ! -d {} ] || fact has_place 1\n", engine::Quote(base::DirName(to_.path)));
  }

  absl::Status Plan(const Context& context, const engine::Survey& survey,
                    const std::vector<engine::Node>& keepers, engine::Plan* plan) {
    const std::string& cluster = context.cluster.name;
    const auto is_moved = [&](const engine::Node& node) { return Uses(node, cluster); };
    RETURN_IF_ERROR(CheckMove(context, move_));
    if (!survey.unfinished && !keepers.empty() && std::ranges::all_of(keepers, is_moved)) {
      plan->summary = fmt::format("The keepers of {} write to {} already.", cluster, place_);
      return absl::OkStatus();
    }
    plan->summary = fmt::format("Cluster {}: its backups and {} move to {}. Nothing is deleted.",
                                cluster, text::Counted(keepers.size(), "keeper"), place_);
    const auto retire = [&context, gone = survey.gone](const engine::Doing& doing) {
      return RetireKeepersOf(context, gone, doing.say);
    };
    if (!survey.gone.empty()) {
      plan->steps.push_back({.title = "Retire the keepers of the members that are gone",
                             .tasks = {{.action = engine::Call{retire, "engram-keeper retire"}}}});
    }
    plan->steps.push_back(CopyStep(context, keepers));
    if (!to_.path.empty()) RETURN_IF_ERROR(AddFolderCheck(cluster, keepers, plan));
    const auto begin = [this, &context](const engine::Doing&) { return BeginMove(context, move_); };
    plan->steps.push_back({.title = "Record the move in both stores, so that every kit reads both",
                           .tasks = {{.action = engine::Call{begin, kDoneByFirst}}}});
    for (const engine::Node& node : keepers) {
      if (!is_moved(node)) {
        ASSIGN_OR_RETURN(plan->steps.emplace_back(), KeeperStep(context, node));
      } else if (provision::RestartIsDue(node)) {
        ASSIGN_OR_RETURN(auto daemon, provision::DaemonFiles(node, *node.keeper, /*image=*/""));
        plan->steps.push_back(provision::RestartKeeper(node, cluster, std::move(daemon)));
      }
    }
    plan->steps.push_back(FinishStep(context));
    if (!keepers.empty())
      plan->steps.push_back(provision::AwaitProtected(keepers, cluster, provision::Drill::kFresh));
    return absl::OkStatus();
  }

 private:
  static constexpr char kDoneByFirst[] = "# The first command has done this.";

  bool Uses(const engine::Node& node, const std::string& cluster) const {
    return std::ranges::any_of(node.keeper->FindCluster(cluster)->stores,
                               [&](const std::string& name) {
                                 return config::PortableLocation(*node.keeper->FindStore(name)) ==
                                        config::PortableLocation(to_);
                               });
  }

  absl::Status Copy(const Context& context, const engine::Doing& doing) const {
    const base::Clock& clock = context.env.clock;
    base::Mutex mutex;
    base::Duration told = clock.Monotonic();
    const auto on_progress = [&](uint64_t done, uint64_t total) {
      const base::MutexLock lock(mutex);
      if (clock.Monotonic() - told < kTellCopyEvery) return;
      told = clock.Monotonic();
      doing.say(fmt::format("{} of {}", text::SizeText(done), text::SizeText(total)));
    };
    ASSIGN_OR_RETURN(const Mirrored copied, MirrorStore(context, move_, on_progress));
    doing.say(fmt::format("copied {}, {}", text::Counted(copied.objects, "object"),
                          text::SizeText(copied.bytes)));
    return absl::OkStatus();
  }

  engine::Step CopyStep(const Context& context, const std::vector<engine::Node>& keepers) const {
    std::string command = fmt::format("engram-keeper store move {} {} --kit {}",
                                      text::ShellQuote(context.cluster.name),
                                      text::ShellQuote(place_), text::ShellQuote(context.kit));
    if (!move_.from.empty()) command += " --from " + text::ShellQuote(move_.from);
    for (const std::string& option : move_.to.options)
      command += " --to-option " + text::ShellQuote(option);
    const auto copy = [this, &context](const engine::Doing& doing) { return Copy(context, doing); };
    return {.title = "Copy the backups to " + place_,
            .tasks = {{.action = engine::Call{
                           copy, "# Stop the keepers first.\n" + ByHandText(command, keepers)}}}};
  }

  // A folder of that name may be each host's own.
  absl::Status AddFolderCheck(const std::string& cluster, const std::vector<engine::Node>& keepers,
                              engine::Plan* plan) const {
    engine::Step step{.title = "Check that each host sees the copy"};
    for (const engine::Node& node : keepers) {
      if (!node.host.facts.contains("has_place")) {
        return Failure(kUnreachable, fmt::format("{}: it has no folder {}: mount that there first",
                                                 node.destination, base::DirName(to_.path)));
      }
      step.tasks.push_back(
          {node.name, node.destination,
           engine::Script{fmt::format(
               "[ -d {} ] || fail {}\n", engine::Quote(base::JoinPath(to_.path, cluster)),
               engine::Quote("its " + to_.path +
                             " is not this machine's: mount the same one there"))}});
    }
    plan->steps.push_back(std::move(step));
    return absl::OkStatus();
  }

  // At the same service a keeper goes on with its own credentials, unless others are given.
  absl::StatusOr<provision::StoreAccess> AccessFor(const Context& context,
                                                   const engine::Node& node) const {
    const auto is_given = [](const std::string& option) {
      return option.find("credentials") < option.find('=') || option.starts_with("profile=");
    };
    const auto has_service = [&](const config::Store& store) {
      return store.type == to_.type && store.endpoint == to_.endpoint;
    };
    if (std::ranges::none_of(move_.to.options, is_given) &&
        std::ranges::any_of(node.keeper->stores, has_service)) {
      return provision::StoreAccess{.stores = {config::PortableLocation(to_)}};
    }
    const std::string name =
        "s3-" + base::DigestToHex(base::Sha256(to_.endpoint + place_)).substr(0, 8);
    return provision::AccessOfThisMachine(
        context.env, {to_}, base::JoinPath(base::DirName(node.setup.keeper_config), name));
  }

  absl::StatusOr<engine::Step> KeeperStep(const Context& context, const engine::Node& node) const {
    ASSIGN_OR_RETURN(const provision::StoreAccess access, AccessFor(context, node));
    engine::Step step{.title = "Move the keeper of " + node.name};
    std::vector<engine::Put> files;
    for (const provision::StoreFile& file : access.files) {
      step.title += (files.empty() ? ", and give it " : " and ") + file.what;
      files.push_back(file.put);
    }
    const auto change_it = [this, &context, node, files, there = access.stores.front()](
                               const engine::Doing& doing) -> absl::Status {
      RETURN_IF_ERROR(Copy(context, doing));
      ASSIGN_OR_RETURN(const KeeperChange change,
                       MoveKeeper(context, move_, FoundKeeperOf(node), there));
      if (change.empty()) {
        return Failure(kUsage, fmt::format("its keeper names the old store in another way than the "
                                           "kit: change {} by hand",
                                           node.setup.keeper_config));
      }
      return ChangeKeeper(doing, node, context.cluster.name, change, files);
    };
    const std::string by_hand =
        fmt::format("# Put back {} if it was changed elsewhere, and start the keeper.",
                    node.setup.keeper_config);
    if (node.setup.keeper != engine::Service::kUnknown)
      step.tasks.push_back(provision::PauseKeeper(node));
    step.tasks.push_back({node.name, node.destination, engine::Call{change_it, by_hand},
                          "its keeper backs up to the new store"});
    if (node.setup.keeper == engine::Service::kUnknown) return step;
    const std::string& path = node.setup.keeper_config;
    step.undo = provision::RestartKeeper(node, context.cluster.name,
                                         {{path, node.host.files.at(path), /*replace=*/true}},
                                         /*keep_old=*/false)
                    .tasks;
    return step;
  }

  engine::Step FinishStep(const Context& context) {
    const auto finish = [this, &context](const engine::Doing& doing) -> absl::Status {
      // Each cluster's copy of the kit is made from that of the one before.
      Context newest = context;
      if (kit_) newest.kit = kit_->path;
      ASSIGN_OR_RETURN(kit_, FinishMove(newest, move_));
      kit_->must_be_saved = kit_->path != context.kit;
      TellOfKit(doing.say, *kit_);
      return absl::OkStatus();
    };
    return {.title = "Copy the rest, name the new store in the old one, and update the kit",
            .tasks = {{.action = engine::Call{finish, kDoneByFirst}}}};
  }

  const StoreMove& move_;
  const config::Store to_;
  const std::string place_;  // of `to_`, for people
  std::optional<OpenedKit>& kit_;
};

}  // namespace

absl::StatusOr<KeepersResult> MoveStore(const std::vector<Context>& clusters,
                                        const KeepersRequest& request, const StoreMove& move) {
  const absl::StatusOr<config::Store> to = ParseStore(clusters.front().env, move.to);
  if (!to.ok()) return WithExit(kUsage, to.status());
  KeepersResult result;
  MovePlanner planner(move, *to, &result.kit);
  const KeeperJob job{.name = "store move",
                      .facts = planner.Facts(),
                      .plan = std::bind_front(&MovePlanner::Plan, &planner)};
  ASSIGN_OR_RETURN(result.job, RunKeeperJob(clusters, request, job));
  return result;
}

}  // namespace ops
