#include "ops/move_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "ops/store_passage.h"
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
    ASSIGN_OR_RETURN(const MoveStage stage, CheckMove(context, move_));
    std::vector<engine::Step> changes;
    std::vector<engine::Node> changed;
    for (const engine::Node& node : keepers) {
      ASSIGN_OR_RETURN(std::optional<engine::Step> step, KeeperStep(context, node));
      if (step.has_value()) {
        changes.push_back(*std::move(step));
        changed.push_back(node);
      } else if (provision::RestartIsDue(node)) {
        ASSIGN_OR_RETURN(auto daemon, provision::DaemonFiles(node, *node.keeper, /*image=*/""));
        changes.push_back(provision::RestartKeeper(node, cluster, std::move(daemon)));
      }
    }
    if (stage == MoveStage::kOver && !survey.unfinished && !keepers.empty() && changed.empty()) {
      plan->summary = fmt::format("The keepers of {} write to {} already.", cluster, place_);
      return absl::OkStatus();
    }
    plan->summary = Summary(cluster, stage, stage == MoveStage::kOver ? changed : keepers);
    const auto retire = [&context, gone = survey.gone](const engine::Doing& doing) {
      return RetireKeepersOf(context, gone, doing.say);
    };
    if (!survey.gone.empty()) {
      plan->steps.push_back({.title = "Retire the keepers of the members that are gone",
                             .tasks = {{.action = engine::Call{retire, "engram-keeper retire"}}}});
    }
    if (stage != MoveStage::kOver || !plan->only_by_hand.empty())
      plan->steps.push_back(CopyStep(context, keepers));
    if (!to_.path.empty() && !changed.empty()) {
      ASSIGN_OR_RETURN(plan->steps.emplace_back(), FolderCheck(context, changed));
    }
    const auto begin = [this, &context](const engine::Doing&) { return BeginMove(context, move_); };
    if (stage == MoveStage::kNew || stage == MoveStage::kBegun) {
      plan->steps.push_back(
          {.title = "Record the move in both stores, so that every kit reads both",
           .tasks = {{.action = engine::Call{begin, kDoneByFirst}}}});
    }
    std::ranges::move(changes, std::back_inserter(plan->steps));
    plan->steps.push_back(FinishStep(context, stage));
    if (!keepers.empty())
      plan->steps.push_back(provision::AwaitProtected(keepers, cluster, provision::Drill::kFresh));
    return absl::OkStatus();
  }

 private:
  static constexpr char kDoneByFirst[] = "# The first command has done this.";

  static constexpr std::string_view kMarkPrefix = ".store-move-";

  std::string Summary(const std::string& cluster, MoveStage stage,
                      const std::vector<engine::Node>& keepers) const {
    const std::string counted = text::Counted(keepers.size(), "keeper");
    if (stage == MoveStage::kOver)
      return fmt::format("Cluster {} is in {} already: {} to change.", cluster, place_, counted);
    return fmt::format("Cluster {}: its backups and {} move {}to {}. Nothing is deleted.", cluster,
                       counted, stage == MoveStage::kBack ? "back " : "", place_);
  }

  // For that node's keeper, if one is given.
  absl::Status Copy(const Context& context, const engine::Doing& doing,
                    const engine::Node* node = nullptr) const {
    const base::Clock& clock = context.env.clock;
    base::Mutex mutex;
    base::Duration told = clock.Monotonic();
    const auto on_progress = [&](uint64_t done, uint64_t total) {
      const base::MutexLock lock(mutex);
      if (clock.Monotonic() - told < kTellCopyEvery) return;
      told = clock.Monotonic();
      doing.say(fmt::format("{} of {}", text::SizeText(done), text::SizeText(total)));
    };
    ASSIGN_OR_RETURN(const Mirrored copied,
                     node == nullptr
                         ? MirrorStore(context, move_, on_progress)
                         : MirrorForKeeper(context, move_, FoundKeeperOf(*node), on_progress));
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

  // Also the one of a run that was cut off.
  absl::Status RemoveMarks(base::Files& files) const {
    ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(to_.path));
    for (const std::string& name : names) {
      if (name.starts_with(kMarkPrefix))
        RETURN_IF_ERROR(files.Remove(base::JoinPath(to_.path, name)));
    }
    return absl::OkStatus();
  }

  // A folder of that name may be each host's own, and hold a copy of the old store. Only a file
  // that is new tells.
  absl::StatusOr<engine::Step> FolderCheck(const Context& context,
                                           const std::vector<engine::Node>& keepers) const {
    const std::string mark =
        base::JoinPath(to_.path, fmt::format("{}{:016x}", kMarkPrefix, context.env.random.Next()));
    std::vector<engine::Task> looks;
    for (const engine::Node& node : keepers) {
      if (!node.host.facts.contains("has_place")) {
        return Failure(kUnreachable, fmt::format("{}: it has no folder {}: mount that there first",
                                                 node.destination, base::DirName(to_.path)));
      }
      looks.push_back({node.name, node.destination,
                       engine::Script{fmt::format(
                           "[ -e {} ] || fail {}\n", engine::Quote(mark),
                           engine::Quote("its " + to_.path +
                                         " is not this machine's: mount the same one there"))}});
    }
    const auto check = [this, &files = context.env.files, mark,
                        looks](const engine::Doing& doing) -> absl::Status {
      RETURN_IF_ERROR(WithExit(kUnreachable, base::WriteFileAtomically(files, mark, "", 0644)));
      absl::Status seen = engine::Stepper(doing.fleet, doing.say, /*token=*/"").Do(looks);
      seen.Update(WithExit(kUnreachable, RemoveMarks(files)));
      return seen;
    };
    const std::string by_hand = "# Check that each host sees a new file in " + to_.path;
    return engine::Step{.title = "Check that each host sees the copy",
                        .tasks = {{.action = engine::Call{check, by_hand}}}};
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

  // Nothing if the keeper has the store, and the credentials that were given.
  absl::StatusOr<std::optional<engine::Step>> KeeperStep(const Context& context,
                                                         const engine::Node& node) const {
    ASSIGN_OR_RETURN(const KeeperPassage own, FindPassageOf(context, move_, FoundKeeperOf(node)));
    const bool has_store = !own.passage.from.has_value();
    // There is no way back to a lost store, and the keeper misses what it wrote only there. The
    // last step tells of that.
    const bool is_for_good = !has_store && !own.passage.lost.ok();
    ASSIGN_OR_RETURN(const provision::StoreAccess access, AccessFor(context, node));
    ASSIGN_OR_RETURN(const KeeperChange change,
                     MoveKeeper(context, move_, FoundKeeperOf(node), access.stores.front()));
    const auto is_there = [&](const provision::StoreFile& file) {
      return engine::ContentOf(node.host.files, file.put.path) == file.put.file.content;
    };
    if (change.empty() && std::ranges::all_of(access.files, is_there))
      return std::optional<engine::Step>();
    engine::Step step{.title = (has_store ? "Restart" : "Move") + (" the keeper of " + node.name)};
    const std::string& path = node.setup.keeper_config;
    std::vector<engine::Put> files, before = {{path, node.host.files.at(path), /*replace=*/true}};
    for (const provision::StoreFile& file : access.files) {
      step.title += (files.empty() ? ", and give it " : " and ") + file.what;
      files.push_back(file.put);
      if (const auto old = node.host.files.find(file.put.path); old != node.host.files.end())
        before.push_back({old->first, old->second, /*replace=*/true});
    }
    const auto change_it = [this, &context, node, files, change, has_store,
                            is_for_good](const engine::Doing& doing) -> absl::Status {
      if (!has_store) RETURN_IF_ERROR(Copy(context, doing, &node));
      return ChangeKeeper(doing, node, context.cluster.name, change, files,
                          /*await_backups=*/!is_for_good);
    };
    const std::string by_hand =
        fmt::format("# Put back {} if it was changed elsewhere, and start the keeper.",
                    node.setup.keeper_config);
    if (node.setup.keeper != engine::Service::kUnknown && !has_store)
      step.tasks.push_back(provision::PauseKeeper(node));
    step.tasks.push_back({node.name, node.destination, engine::Call{change_it, by_hand},
                          "its keeper has " + place_});
    if (node.setup.keeper != engine::Service::kUnknown && !is_for_good) {
      step.undo = provision::RestartKeeper(node, context.cluster.name, std::move(before),
                                           /*keep_old=*/false)
                      .tasks;
    }
    return std::optional(std::move(step));
  }

  engine::Step FinishStep(const Context& context, MoveStage stage) {
    const auto finish = [this, &context](const engine::Doing& doing) -> absl::Status {
      // Each cluster's copy of the kit is made from that of the one before.
      Context newest = context;
      if (kit_) newest.kit = kit_->path;
      ASSIGN_OR_RETURN(kit_, FinishMove(newest, move_));
      kit_->must_be_saved = kit_->path != context.kit;
      TellOfKit(doing.say, *kit_);
      return absl::OkStatus();
    };
    return {.title = stage == MoveStage::kOver
                         ? "Check that the kit names the store"
                         : "Copy the rest, name the new store in the old one, and update the kit",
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
