#include "ops/keeper_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <sstream>
#include <utility>

#include "agent/keepers.h"
#include "base/status.h"
#include "config/load.h"
#include "ops/backups.h"
#include "ops/recover_stores.h"
#include "ops/rotation.h"
#include "provision/keeper_steps.h"
#include "repository/verdict_recorder.h"
#include "repository/verdicts.h"
#include "restore/members.h"
#include "text/escape.h"

namespace ops {
namespace {

// A keeper that has told the stores nothing for so long is taken not to run.
constexpr base::Duration kKeeperHeardWithin = 5 * repository::kVerdictEvery;

// What the stores say of a cluster's hosts.
struct KnownHosts {
  engine::Where where;
  std::vector<std::string> keepers;  // the host names of those that run
  absl::Status read;                 // not OK: why an urgent job leaves the cluster out
};

absl::StatusOr<KnownHosts> KnownHostsOf(const Context& context) {
  // What is wrong with the backups shows in the drill at the end.
  Messages unheard;
  const Context quiet{.env = context.env,
                      .config = context.config,
                      .cluster = context.cluster,
                      .messages = unheard,
                      .source_flags = context.source_flags,
                      .kit = context.kit};
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(quiet, Purpose::kCopy));
  const recover::Known known = KnownHistory(backups.inventory());
  KnownHosts hosts{.where = {.members = known.members, .cluster_ids = known.cluster_ids}};
  const catalog::Time now = context.env.clock.Wall();
  for (const repository::KeeperRecord& keeper :
       repository::ReadLastVerdicts(repository::RecordsOf(backups), now).keepers) {
    if (keeper.diaries.empty() || !keeper.retirements.empty()) continue;
    const repository::Diary& last = keeper.diaries.back();
    if (!last.stopped && now - last.to() < kKeeperHeardWithin) hosts.keepers.push_back(last.host);
  }
  return hosts;
}

// The flags for one of several clusters.
absl::StatusOr<HostsRequest> HostsOfCluster(const KeepersRequest& request,
                                            const std::vector<Context>& clusters,
                                            const std::vector<KnownHosts>& known, size_t index) {
  HostsRequest own = request.hosts;
  if (clusters.size() == 1 || clusters[index].cluster.name == request.hosts_of) return own;
  if (request.hosts_of.empty() && !own.hosts.empty())
    return Failure(kUsage, fmt::format("--host {}: name its cluster too", own.hosts.front()));
  own.hosts.clear();
  std::set<std::string> names = own.gone;
  for (const auto& [name, destination] : own.named) names.insert(name);
  for (const std::string& name : names) {
    const auto has_it = [&](const KnownHosts& one) {
      return std::ranges::count(one.where.members, name, &catalog::Member::name) > 0;
    };
    if (request.hosts_of.empty() && std::ranges::count_if(known, has_it) != 1) {
      return Failure(
          kUsage, fmt::format("{} cluster has a member {}: name the cluster too",
                              std::ranges::any_of(known, has_it) ? "more than one" : "no", name));
    }
    if (request.hosts_of.empty() && has_it(known[index])) continue;
    own.gone.erase(name);
    own.named.erase(name);
  }
  return own;
}

// Earlier releases refuse a configuration that names the kit's signer.
absl::Status CheckKnowsKits(const engine::Node& node) {
  const std::string image = provision::KeeperImage(node);
  constexpr std::string_view kInTag = "-engram.";
  const size_t at = image.rfind(kInTag);
  const std::string version =
      at == std::string::npos ? provision::ProgramsVersion(node) : image.substr(at + kInTag.size());
  for (const char* old : {"0.1.", "0.2.", "0.3."}) {
    if (!version.starts_with(old)) continue;
    return Failure(kUsage, fmt::format("{}: its keeper is of release {}: upgrade it first, with "
                                       "`engram-keeper protect`",
                                       node.destination, version));
  }
  return absl::OkStatus();
}

absl::Status CheckAllAreFound(const KeeperJob& job, const engine::Survey& survey,
                              const std::vector<std::string>& running, engine::Plan* plan) {
  for (const std::string& host : running) {
    const auto is_it = [&](const engine::Node& node) {
      return restore::SameHost(node.host.hostname, host);
    };
    if (std::ranges::any_of(survey.nodes, is_it)) continue;
    const std::string found = fmt::format("a keeper on {} also backs up the cluster", host);
    if (!job.is_urgent && survey.gone.empty() && plan->only_by_hand.empty())
      return Failure(kUnsafe, found + ": add --host with its ssh destination, or stop it");
    plan->warnings.push_back(found + ", and is not changed");
  }
  return absl::OkStatus();
}

absl::StatusOr<engine::Plan> PlanForKeepers(const Context& context, const KeeperJob& job,
                                            const std::vector<std::string>& running,
                                            const engine::Survey& survey) {
  const std::string& cluster = context.cluster.name;
  engine::Plan plan{.found = {{"MEMBER", "HOST", "KEEPER"}}};
  std::vector<engine::Node> keepers;
  for (const engine::Node& node : survey.nodes) {
    const std::string& path = node.setup.keeper_config;
    if (!node.keeper && node.host.files.contains(path)) {
      return WithExit(kUsage,
                      base::Annotate(config::Parse(FoundKeeperOf(node).config, path).status(),
                                     node.destination));
    }
    const bool has_one = node.keeper && node.keeper->FindCluster(cluster) != nullptr;
    if (node.keeper && !has_one && node.member.id == 0) {
      return Failure(kUnsafe, fmt::format("{}: its keeper backs up another cluster than `{}`: "
                                          "check --host",
                                          node.destination, cluster));
    }
    const char* const kinds[] = {"started in another way", "static pod", "unit"};
    plan.found.push_back({node.name, node.destination,
                          has_one ? kinds[static_cast<size_t>(node.setup.keeper)] : "none"});
    if (!has_one) continue;
    RETURN_IF_ERROR(CheckKnowsKits(node));
    RETURN_IF_ERROR(ParseKeeper(FoundKeeperOf(node)).status());
    keepers.push_back(node);
    if (node.setup.keeper == engine::Service::kUnknown)
      plan.only_by_hand =
          "the keeper of " + node.name + " is neither a static pod nor Engram's unit";
  }
  for (const catalog::Member& member : survey.gone)
    plan.found.push_back({member.name, "-", "left out"});
  if (keepers.empty())
    plan.only_by_hand = fmt::format("no keeper of `{}` is a static pod or Engram's unit", cluster);
  RETURN_IF_ERROR(CheckAllAreFound(job, survey, running, &plan));
  RETURN_IF_ERROR(job.plan(context, survey, keepers, &plan));
  return plan;
}

void AddResult(JobResult next, JobResult* all) {
  using End = engine::Outcome::End;
  engine::Plan& plan = all->run.plan;
  plan.summary += (plan.summary.empty() ? "" : " ") + next.run.plan.summary;
  const auto append = [](auto& to, auto& from, bool skip_first = false) {
    to.insert(to.end(), from.begin() + (skip_first ? 1 : 0), from.end());
  };
  append(plan.found, next.run.plan.found,
         /*skip_first=*/!plan.found.empty() && !next.run.plan.found.empty());
  append(plan.warnings, next.run.plan.warnings);
  append(plan.steps, next.run.plan.steps);
  append(all->run.taken, next.run.taken);
  if (next.run.end == End::kNothingToDo || all->run.end == End::kByHand ||
      all->run.end == End::kFailed) {
    return;
  }
  all->run.end = next.run.end;
  all->outcome = std::move(next.outcome);
}

JobResult FailedJob(absl::Status why) {
  JobResult failed{.outcome = std::move(why)};
  failed.run.end = engine::Outcome::End::kFailed;
  return failed;
}

class ClustersRun {
 public:
  ClustersRun(const std::vector<Context>& clusters, const KeepersRequest& request,
              const KeeperJob& job)
      : clusters_(clusters), request_(request), job_(job) {}

  absl::StatusOr<JobResult> Run() {
    for (const Context& context : clusters_) {
      auto known = KnownHostsOf(context);
      if (!known.ok() && !job_.is_urgent) return OfCluster(context, known.status());
      // A store that is not mounted reads as empty.
      if (job_.is_urgent && clusters_.size() > 1 && !context.cluster.unusable.empty())
        known = Failure(kUnreachable, context.cluster.unusable);
      known_.push_back(known.value_or(KnownHosts{.read = known.status()}));
    }
    if (NoneIsReached()) return OfCluster(clusters_.front(), known_.front().read);
    for (size_t i = 0; i < clusters_.size(); ++i) {
      ASSIGN_OR_RETURN(hosts_.emplace_back(), HostsOfCluster(request_, clusters_, known_, i));
    }
    const engine::Operator& person = request_.hosts.person;
    if (clusters_.size() == 1) return RunOne(0, person);

    std::vector<std::string> plans(clusters_.size());
    JobResult looked;
    for (size_t i = 0; i < clusters_.size(); ++i) {
      if (!known_[i].read.ok()) continue;
      engine::Operator reader = person;
      reader.confirm = [&](const std::string& plan) {
        plans[i] = plan;
        return false;
      };
      absl::StatusOr<JobResult> result = RunOne(i, reader);
      if (!result.ok()) {
        RETURN_IF_ERROR(OfCluster(clusters_[i], LeaveOut(i, result.status())));
      } else if (job_.is_urgent && result->run.end == engine::Outcome::End::kByHand) {
        known_[i].read =
            Failure(kUsage, result->run.plan.only_by_hand + ", so follow the steps of --print");
      } else {
        AddResult(*std::move(result), &looked);
      }
    }
    if (NoneIsReached()) return OfCluster(clusters_.front(), known_.front().read);
    for (size_t i = 0; i < clusters_.size(); ++i) {
      if (known_[i].read.ok()) continue;
      person.warn(fmt::format("cluster {} is left out: {}", clusters_[i].cluster.name,
                              base::Message(known_[i].read)));
    }
    if (looked.run.end != engine::Outcome::End::kDeclined) return looked;
    // An urgent run may have left out a cluster before the one at which it was interrupted.
    const size_t first = job_.is_urgent ? 0 : interrupted_.value_or(0);
    std::string shown;
    for (size_t i = first; i < plans.size(); ++i)
      shown += (shown.empty() || plans[i].empty() ? "" : "\n") + plans[i];
    if (!person.confirm(shown)) return looked;

    engine::Operator agreed = person;
    agreed.warn = [](const std::string&) {};
    agreed.confirm = [&](const std::string& plan) {
      person.progress(plan.substr(0, plan.find('\n')));
      return true;
    };
    JobResult done;
    // After a theft, a cluster that fails must not keep the others on their old keys.
    for (size_t i = first; i < clusters_.size() && (done.outcome.ok() || job_.is_urgent); ++i) {
      JobResult result = RunAgreed(i, agreed);
      if (!done.outcome.ok() && !result.outcome.ok())
        person.warn(std::string(base::Message(result.outcome)));
      AddResult(std::move(result), &done);
    }
    return done;
  }

 private:
  absl::Status OfCluster(const Context& context, const absl::Status& status) const {
    return clusters_.size() == 1 ? status
                                 : base::Annotate(status, "cluster " + context.cluster.name);
  }

  bool NoneIsReached() const {
    return std::ranges::none_of(known_, [](const KnownHosts& one) { return one.read.ok(); });
  }

  // Returns `why` if it stops all clusters. For an urgent job only a wrong flag does, and a second
  // run of that job: each of the two would void the other's kit.
  absl::Status LeaveOut(size_t i, absl::Status why) {
    if (!job_.is_urgent) return why;
    const HostsRequest& flags = hosts_[i];
    const bool has_flags = !flags.hosts.empty() || !flags.named.empty() || !flags.gone.empty();
    if (!surveyed_.contains(i) && ExitOf(why) == kUsage && has_flags) return why;
    if (!surveyed_.contains(i) && ExitOf(why) == kUnsafe) {
      if (HasUrgentRun(i)) return why;
      job_.leave_alone(clusters_[i].cluster.name, why);
    }
    known_[i].read = std::move(why);
    return absl::OkStatus();
  }

  // Whether the hosts' journal has an unfinished one. It is read without their locks.
  bool HasUrgentRun(size_t i) const {
    HostsRequest hosts = hosts_[i];
    hosts.person.print_only = true;
    hosts.person.warn = [](const std::string&) {};
    bool found = false;
    const auto read = [&](const engine::Fleet&, const engine::Survey& survey) {
      if (!survey.unfinished) return engine::Plan();
      const auto noted = survey.unfinished->notes.find("urgent");
      found = noted != survey.unfinished->notes.end() && noted->second == "yes";
      return engine::Plan();
    };
    const engine::Job job{.name = job_.name, .where = known_[i].where, .plan = read};
    return RunJob(clusters_[i], hosts, job).ok() && found;
  }

  JobResult RunWithoutHosts(const Context& context, const engine::Operator& person) const {
    using End = engine::Outcome::End;
    engine::Outcome run{.end = End::kPrinted};
    run.plan.summary =
        fmt::format("Cluster {}: {}", context.cluster.name, job_.summary_without_hosts);
    if (!person.print_only && !person.confirm(run.plan.summary + "\n")) {
      run.end = End::kDeclined;
    } else if (!person.print_only) {
      run.failure = OfCluster(context, job_.run_without_hosts(context, person.progress));
      run.end = run.failure.ok() ? End::kDone : End::kFailed;
    }
    return ResultOfRun(std::move(run));
  }

  JobResult RunAgreed(size_t i, const engine::Operator& person) {
    if (!known_[i].read.ok())
      return FailedJob(KeepsStolenKeys(clusters_[i].cluster.name, known_[i].read));
    absl::StatusOr<JobResult> result = RunOne(i, person);
    return result.ok() ? *std::move(result) : FailedJob(OfCluster(clusters_[i], result.status()));
  }

  absl::StatusOr<JobResult> RunOne(size_t i, const engine::Operator& person) {
    const Context& context = clusters_[i];
    HostsRequest hosts = hosts_[i];
    hosts.person = person;
    const std::vector<catalog::Member>& members = known_[i].where.members;
    const auto is_gone = [&](const catalog::Member& one) { return hosts.gone.contains(one.name); };
    if (job_.run_without_hosts && !members.empty() && std::ranges::all_of(members, is_gone) &&
        hosts.hosts.empty() && hosts.named.empty()) {
      return RunWithoutHosts(context, person);
    }
    std::string names;
    for (const Context& one : clusters_) names += one.cluster.name + " ";
    const auto plan_for = [&](const engine::Fleet&, const engine::Survey& survey) {
      surveyed_.insert(i);
      if (survey.unfinished && !interrupted_ && job_.continues && job_.continues(context, survey)) {
        const auto noted = survey.unfinished->notes.find("clusters");
        if (noted != survey.unfinished->notes.end() && noted->second == names) interrupted_ = i;
      }
      absl::StatusOr<engine::Plan> plan = PlanForKeepers(context, job_, known_[i].keepers, survey);
      if (!plan.ok()) return plan;
      plan->notes["clusters"] = names;
      plan->notes["urgent"] = job_.is_urgent ? "yes" : "no";
      return plan;
    };
    engine::Job job{.name = job_.name, .where = known_[i].where, .plan = plan_for};
    job.where.facts = provision::FactsScript() + job_.facts;
    job.where.may_go_without = true;
    auto result = RunJob(context, hosts, std::move(job));
    if (result.ok()) result->outcome = OfCluster(context, result->outcome);
    return result;
  }

  const std::vector<Context>& clusters_;
  const KeepersRequest& request_;
  const KeeperJob& job_;
  std::vector<KnownHosts> known_;
  std::vector<HostsRequest> hosts_;
  std::set<size_t> surveyed_;          // the clusters whose hosts were all found, and locked
  std::optional<size_t> interrupted_;  // the first cluster whose hosts say so
};

}  // namespace

absl::StatusOr<JobResult> RunKeeperJob(const std::vector<Context>& clusters,
                                       const KeepersRequest& request, const KeeperJob& job) {
  if (clusters.empty() || clusters.front().kit.empty())
    return Failure(kUsage, job.name + ": give the recovery kit with --kit");
  return ClustersRun(clusters, request, job).Run();
}

absl::Status CheckNoKeeperRuns(const Context& context) {
  ASSIGN_OR_RETURN(const KnownHosts known, KnownHostsOf(context));
  if (known.keepers.empty()) return absl::OkStatus();
  return Failure(kUnsafe,
                 fmt::format("a keeper on {} backs up `{}`, and would be left behind: stop it, or "
                             "leave out --keeper. One that was killed counts for {} minutes",
                             known.keepers.front(), context.cluster.name,
                             kKeeperHeardWithin / std::chrono::minutes(1)));
}

FoundKeeper FoundKeeperOf(const engine::Node& node) {
  const auto text = [&](const std::string& path) {
    return engine::ContentOf(node.host.files, path);
  };
  return {.host = node.name,
          .config_path = node.setup.keeper_config,
          .config = text(node.setup.keeper_config),
          .identity = node.keeper ? text(node.keeper->encryption.identity_file) : "",
          .signing_key = node.keeper ? text(node.keeper->signing_key_file) : ""};
}

absl::Status ChangeKeeper(const engine::Doing& doing, const engine::Node& node,
                          const std::string& cluster, const KeeperChange& change,
                          std::vector<engine::Put> more, bool await_backups) {
  const engine::FileSet& files = node.host.files;
  const engine::File& settings = files.at(node.setup.keeper_config);
  for (const KeeperChange::File& file : change.write)
    more.push_back({file.path, {.content = file.content}, /*replace=*/true});
  std::string text = FoundKeeperOf(node).config;
  for (engine::Put& put : more) {
    const auto old = files.find(put.path);
    if (old != files.end()) put.file.mode = old->second.mode;
    put.file.user = (old == files.end() ? settings : old->second).user;
    put.file.group = (old == files.end() ? settings : old->second).group;
    if (put.path == node.setup.keeper_config) text = put.file.content;
  }
  ASSIGN_OR_RETURN(const auto loaded, config::Parse(text, node.setup.keeper_config));
  ASSIGN_OR_RETURN(const std::vector<engine::Put> daemon,
                   provision::DaemonFiles(node, loaded.config, /*image=*/""));
  more.insert(more.end(), daemon.begin(), daemon.end());

  std::vector<engine::Task> tasks =
      provision::RestartKeeper(node, cluster, std::move(more), /*keep_old=*/false).tasks;
  if (!await_backups) tasks.pop_back();
  // First, since only a keeper that is not changed yet says what is to be removed.
  std::string removal;
  for (const std::string& path : change.remove) removal += "rm -f " + engine::Quote(path) + "\n";
  if (!removal.empty())
    tasks.insert(tasks.begin(),
                 {.destination = node.destination, .action = engine::Script{removal}});
  for (engine::Task& task : tasks) task.name = task.done = "";
  return engine::Stepper(doing.fleet, doing.say, /*token=*/"").Do(tasks);
}

absl::Status RetireKeepersOf(const Context& context, const std::vector<catalog::Member>& gone,
                             const engine::Progress& say) {
  if (gone.empty()) return absl::OkStatus();
  // What is wrong with the backups shows in the drill at the end.
  Messages unheard;
  const Context quiet{.env = context.env,
                      .config = context.config,
                      .cluster = context.cluster,
                      .messages = unheard,
                      .kit = context.kit};
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(quiet, Purpose::kCopy));
  ASSIGN_OR_RETURN(const recover::Known known, KnownOf(quiet, &backups));
  std::vector<std::string> hosts;
  for (const catalog::Member& member : gone) {
    hosts.push_back(member.name);
    for (const recover::Bundle& bundle : known.bundles) {
      if (bundle.setup.member.name == member.name) hosts.push_back(bundle.host);
    }
  }
  const catalog::Time now = context.env.clock.Wall();
  for (const agent::KeeperState& keeper : agent::KeepersNow(
           repository::ReadLastVerdicts(repository::RecordsOf(backups), now).keepers, now)) {
    const auto is_its = [&](const std::string& host) {
      return restore::SameHost(host, keeper.host);
    };
    if (std::ranges::none_of(hosts, is_its)) continue;
    RETURN_IF_ERROR(repository::RecordRetirement(backups, keeper.writer, keeper.at));
    say(fmt::format("retired the keeper of {}", keeper.host));
  }
  return absl::OkStatus();
}

void TellOfKit(const engine::Progress& say, const OpenedKit& kit) {
  std::istringstream lines(SaveKitText(kit));
  for (std::string line; std::getline(lines, line);) {
    if (!line.empty()) say(line);
  }
}

std::string ByHandText(const std::string& command, const std::vector<engine::Node>& keepers) {
  std::string text =
      "# Without ssh, this does all that concerns the kit and the stores, for keepers whose files\n"
      "# this machine has. Give --keeper for each, and restart each afterwards.\n" +
      command;
  const std::string usual = engine::Setup().keeper_config;
  return text + " --keeper " +
         text::ShellQuote(keepers.empty() ? usual : keepers.front().setup.keeper_config);
}

}  // namespace ops
