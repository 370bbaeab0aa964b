#include "ops/recover.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <thread>
#include <tuple>

#include "agent/ended_timelines.h"
#include "agent/verdict.h"
#include "base/status.h"
#include "base/time_text.h"
#include "maintenance/scratch.h"
#include "ops/backups.h"
#include "ops/command_target.h"
#include "ops/recover_keys.h"
#include "ops/recover_stores.h"
#include "ops/survey.h"
#include "provision/archives.h"
#include "provision/keeper_steps.h"
#include "recover/checks.h"
#include "recover/inspect.h"
#include "recover/quota.h"
#include "recover/scripts.h"
#include "recover/supplies.h"
#include "repository/audit.h"
#include "repository/keys_in_force.h"
#include "repository/recoveries.h"
#include "repository/verdicts.h"
#include "restore/loss.h"
#include "restore/members.h"
#include "restore/owner.h"
#include "text/escape.h"
#include "text/format.h"

namespace ops {
namespace {

// For an election, or for a member that is starting.
constexpr base::Duration kSettleWithin = std::chrono::seconds(20);
// After a longer wait for the answer, the hosts are looked at again.
constexpr base::Duration kPlanFreshFor = std::chrono::seconds(1);
constexpr size_t kRecoveriesShown = 100;
constexpr base::Duration kKeeperReportsWithin = agent::kHeartbeatEvery + std::chrono::seconds(15);
constexpr base::Duration kAskStoresEvery = std::chrono::seconds(3);

struct SignOfLife {
  catalog::Time at{0};  // by a keeper's clock; 0: there is none
  bool recurs = false;  // its keeper would give another within a minute
};

// The last time at which a keeper saw the cluster of that timeline with a quorum. One that archives
// nothing says so only in its verdicts.
SignOfLife LastSignOfLife(const Backups& backups, const catalog::Inventory& inventory,
                          const catalog::Timeline& timeline, catalog::Time now) {
  const auto watched = inventory.watched.find(timeline);
  SignOfLife sign{.at = restore::LastConfirmed(inventory, timeline).value_or(catalog::Time(0)),
                  .recurs = watched != inventory.watched.end() && watched->second.first > 0};
  const auto is_unseen = [](const repository::Cause& cause) {
    using enum catalog::RiskKind;
    return cause.kind == kClusterSilent || cause.kind == kClusterRefuses ||
           cause.kind == kClusterUnknown || cause.kind == kQuorumLost ||
           cause.kind == kHistoryDiverged;
  };
  for (const repository::KeeperRecord& keeper :
       repository::ReadLastVerdicts(repository::RecordsOf(backups), now).keepers) {
    if (keeper.diaries.empty()) continue;
    const repository::Diary& diary = keeper.diaries.back();
    if (diary.timeline != timeline.Name() ||
        std::ranges::any_of(diary.spans.back().causes, is_unseen))
      continue;
    sign = {.at = std::max(sign.at, diary.to()), .recurs = sign.recurs || !diary.stopped};
  }
  return sign;
}

class RecoveryRun {
 public:
  RecoveryRun(const Context& context, const RecoverRequest& request, recover::FleetOptions options,
              std::string by, absl::StatusOr<Backups> backups)
      : context_(context),
        request_(request),
        person_(request.hosts.person),
        placement_{request.hosts.named, request.hosts.gone},
        clock_(context.env.clock),
        by_(std::move(by)),
        backups_(std::move(backups)),
        fleet_(context.env.files, context.env.clock, std::move(options)) {}

  absl::StatusOr<RecoverResult> Run(catalog::Time began) {
    auto known = KnownOf(context_, backups_.ok() ? &*backups_ : nullptr);
    if (!known.ok()) return backups_.ok() ? known.status() : backups_.status();
    if (!backups_.ok()) {
      context_.messages.Warn(
          fmt::format("the backups cannot be read: {}", base::Message(backups_.status())));
    }
    seen_.known = *std::move(known);
    // Only hosts that are named can be new.
    const auto timeline = catalog::Timeline::Parse(seen_.known.timeline);
    if (timeline && !placement_.hosts.empty())
      confirmed_at_start_ = LastSignOfLife(*backups_, backups_->inventory(), *timeline, began).at;
    RETURN_IF_ERROR(request_.check_only ? Check(began) : Recover(began));
    return std::move(result_);
  }

 private:
  absl::Status Check(catalog::Time began) {
    RETURN_IF_ERROR(fleet_.Observe(placement_, &seen_));
    const recover::Roster roster = recover::RosterOf(seen_, placement_);
    RETURN_IF_ERROR(roster.fault);
    for (const std::string& warning : roster.warnings) context_.messages.Warn(warning);
    recover::Report& report = result_.report.emplace(recover::Report{
        .cluster = context_.cluster.name,
        .by = by_,
        .journal = {.token = restore::NewToken(clock_, context_.env.random), .began = began},
        .members = recover::MembersAsFound(seen_, roster)});
    WarnOfReturned(report.members);
    WarnOfAlarm();
    recover::CheckCluster(fleet_, report.members, roster.cluster_id, seen_.known.revision,
                          recover::Journal(), OnCheck());
    report.rto = clock_.Wall() - began;
    Record(report);
    return absl::OkStatus();
  }

  absl::StatusOr<recover::Plan> Decide(catalog::Time began) {
    recover::Request request{
        .placement = placement_,
        .now = began,
        .token = restore::NewToken(clock_, context_.env.random),
        .keys = NewKeeperKeys(context_, backups_.ok() ? &*backups_ : nullptr),
        .left = backups_.ok() ? StoresThatWereLeft(context_) : recover::LeftStores(),
        .rehearsal = request_.rehearsal};
    if (const std::optional<PointRequest>& point = request_.point) {
      request.to = point->at + (point->timeline.empty() ? "" : " of " + point->timeline);
    }
    const base::Duration end = clock_.Monotonic() + std::min(kSettleWithin, request_.hosts.timeout);
    for (bool first = true;; first = false) {
      RETURN_IF_ERROR(fleet_.Observe(placement_, &seen_));
      // A unit that systemd has given up looks like one that was stopped.
      for (auto& [destination, host] : seen_.hosts)
        host.supervised |= started_.contains(destination);
      request.may_wait = first || clock_.Monotonic() < end;
      if (!absl::IsAborted(recover::Decide(seen_, request).status())) break;
      if (first)
        context_.messages.Note("some members may be starting or electing a leader; looking again");
      std::this_thread::sleep_for(std::chrono::seconds(1));
    }
    fleet_.CompareMembers(placement_, &seen_);
    request.may_wait = false;
    absl::StatusOr<recover::Plan> plan = recover::Decide(seen_, request);
    // A restore would lose what a majority still has in its WALs.
    const auto with_data =
        std::ranges::count_if(seen_.hosts, [](const auto& host) { return host.second.has_data; });
    const bool avoidable = plan.ok() && plan->journal.action == recover::Action::kRestore &&
                           !plan->resumed && request.to.empty() &&
                           2 * with_data > std::ssize(plan->journal.member_ids);
    if (!avoidable && !absl::IsAlreadyExists(plan.status())) return plan;
    for (const absl::Status& inspected :
         recover::InspectLogs(fleet_, request_.judge, placement_, &seen_))
      context_.messages.Warn(std::string(base::Message(inspected)));
    return recover::Decide(seen_, request);
  }

  // Somebody may have fixed or broken a member while the plan was being read. If nobody
  // `waited`, only a member that has come up meanwhile counts.
  absl::Status CheckUnchanged(bool waited) {
    recover::Observations now{.known = seen_.known};
    RETURN_IF_ERROR(fleet_.Observe(placement_, &now));
    const auto state = [](const recover::Host& host) {
      return std::tuple(host.has_data, host.db_bytes > 0, host.response && host.response->quorum);
    };
    for (const recover::Member& member : result_.plan.members) {
      const recover::Host& before = seen_.hosts.at(member.destination);
      const recover::Host& after = now.hosts[member.destination];
      const bool came_up =
          !before.response && after.response && after.response->quorum &&
          recover::RosterOf(seen_, placement_).Counts(seen_.known, *after.response);
      if (waited ? state(after) == state(before) : !came_up) continue;
      return absl::AbortedError(member.seat.name + " has changed since the plan was made");
    }
    return absl::OkStatus();
  }

  // Without endpoints, `plan` would take the cluster for dead.
  bool MayServeUnseen() const {
    const auto running =
        std::ranges::count_if(seen_.hosts, [](const auto& host) { return host.second.running; });
    return context_.cluster.endpoints.empty() && !request_.point &&
           2 * running > std::ssize(seen_.hosts);
  }

  // No refusal, since an old address may have gone to another cluster.
  void WarnOfReturned(const std::vector<recover::Member>& members) const {
    const absl::Status gone =
        recover::CheckGone(fleet_, members, recover::RosterOf(seen_, placement_).left_behind);
    if (!gone.ok()) context_.messages.Warn(std::string(base::Message(gone)));
  }

  // Healthy members may serve the wrong data.
  void WarnOfAlarm() const {
    const auto alarm = backups_.ok() ? catalog::FindAlarm(backups_->inventory()) : std::nullopt;
    if (!alarm.has_value() || alarm->suspects.empty()) return;
    context_.messages.Warn(
        fmt::format("the backups have an alarm, so the members may lack data: {}; see `{}`",
                    alarm->why, ReadingCommand(context_, "status")));
  }

  // No host may be able to reach a cluster that lives on, but its keepers still tell the stores.
  // One that did so a moment ago gets the time to do so again.
  absl::Status CheckOldClusterIsSilent(catalog::Time began) const {
    const recover::Plan& plan = result_.plan;
    const auto old = catalog::Timeline::Parse(plan.journal.replaces);
    if (request_.rehearsal || !plan.LeavesAllHosts() || !backups_.ok() || !old.has_value())
      return absl::OkStatus();
    const SignOfLife last = LastSignOfLife(*backups_, backups_->inventory(), *old, clock_.Wall());
    base::Duration left{0};
    if (last.recurs)
      left = std::min(kKeeperReportsWithin, last.at + kKeeperReportsWithin - clock_.Wall());
    if (left > base::Duration(0)) {
      person_.progress(fmt::format("      waiting {} for word from the old cluster's keepers",
                                   text::SpanText(left)));
    }
    for (const base::Duration end = clock_.Monotonic() + left;;) {
      const bool is_last = clock_.Monotonic() >= end;
      ASSIGN_OR_RETURN(const ledger::Catalog now, backups_->Load());
      const catalog::Time confirmed =
          LastSignOfLife(*backups_, now.inventory, *old, clock_.Wall()).at;
      if (confirmed > std::max(began, confirmed_at_start_)) {
        return absl::AlreadyExistsError(fmt::format(
            "a keeper saw the old cluster at {}, so it still runs (split-brain risk), and no new "
            "keeper was started: stop it, or wipe these hosts and add --rehearsal",
            text::TimeText(confirmed)));
      }
      if (is_last) return CheckOldMembersAreSilent(*old);
      std::this_thread::sleep_for(std::min(kAskStoresEvery, end - clock_.Monotonic()));
    }
  }

  // Without a daemon the stores hear nothing, but this machine may reach what the new hosts do not.
  absl::Status CheckOldMembersAreSilent(const catalog::Timeline& old) const {
    config::Cluster asked = context_.cluster;
    for (const catalog::Member& member : seen_.known.members) {
      if (context_.cluster.endpoints.empty() && !member.client_urls.empty())
        asked.endpoints.push_back(member.client_urls.front());
    }
    const recover::Member& first = result_.plan.members.front();
    for (const auto file :
         {&config::Tls::ca_file, &config::Tls::cert_file, &config::Tls::key_file}) {
      const std::string pem = engine::ContentOf(first.files, first.setup.tls.*file);
      if (pem.empty() || !(asked.tls.*file).empty()) continue;
      asked.tls.*file = base::JoinPath(fleet_.options().scratch_dir,
                                       fmt::format("old-{:x}.pem", context_.env.random.Next()));
      RETURN_IF_ERROR(base::WriteFileAtomically(context_.env.files, asked.tls.*file, pem, 0600));
    }
    Messages unheard;
    const std::optional<capture::HistoryMark> live =
        LiveMembers({context_.env, context_.config, asked, unheard}).cluster;
    if (!live.has_value() || !live->quorum || live->cluster_id != old.cluster_id)
      return absl::OkStatus();
    return absl::AlreadyExistsError(
        "this machine reaches the old cluster, which has a quorum (split-brain risk), so no new "
        "keeper was started: stop it, or wipe these hosts and add --rehearsal");
  }

  // Each keeper is told, since each may have a store of its own.
  void EndTimelines() const {
    const recover::Plan& plan = result_.plan;
    const std::vector<catalog::Timeline>& all = seen_.known.timelines;
    if (!plan.ends_others) return;
    for (auto one = std::ranges::find(all, plan.journal.replaces, &catalog::Timeline::Name);
         one != all.end(); ++one) {
      if (one->cluster_id == plan.journal.cluster_id) continue;
      std::vector<absl::Status> told = recover::InParallel(plan.members.size(), [&](size_t i) {
        const recover::Member& member = plan.members[i];
        const auto config = recover::KeeperConfigOf(member.files, member.setup);
        if (!config.has_value()) return absl::NotFoundError("it has no keeper");
        const std::string inbox = agent::EndedInbox(config->state_dir, context_.cluster.name);
        return fleet_.remote(member.destination)
            .Run(recover::HandOverScript(base::JoinPath(inbox, one->Name())))
            .status();
      });
      told.push_back(
          agent::RecordEnded(Backups::Of(context_.env, context_.config, context_.cluster), *one));
      if (std::ranges::any_of(told, &absl::Status::ok)) continue;
      context_.messages.Warn(
          fmt::format("the end of timeline {} is not recorded, so an old member that starts again "
                      "may be backed up as the cluster: {}",
                      one->Name(), base::Message(told.back())));
    }
  }

  recover::StoreReader CountingReader(RecoveryPoint& point) const {
    recover::StoreReader reader = point.Reader();
    reader.reload = [this, reload = reader.reload]() -> absl::StatusOr<recover::StoredPoint> {
      ASSIGN_OR_RETURN(recover::StoredPoint stored, reload());
      catalog::RestorePoint restored;
      restored.timeline =
          catalog::Timeline::Parse(result_.plan.journal.timeline).value_or(stored.replaces);
      restored.revision = stored.revision;
      stored.revisions_after = restore::CountLoss(backups_->inventory(), restored, {}).revisions;
      return stored;
    };
    return reader;
  }

  absl::Status Recover(catalog::Time began) {
    // A mistyped time costs no login.
    if (request_.point) RETURN_IF_ERROR(ParseTarget(context_, *request_.point).status());
    absl::Status first = Attempt(began, /*is_last=*/false);
    if (!absl::IsAborted(first)) return first;
    context_.messages.Note(fmt::format("{}; looking again", base::Message(first)));
    return Attempt(began, /*is_last=*/true);
  }

  absl::Status Attempt(catalog::Time began, bool is_last) {
    auto decided = Decide(began);
    if (absl::IsUnimplemented(decided.status()) && MayServeUnseen()) {
      return Failure(
          kUsage, fmt::format("{}; nothing was changed. Most members run, so do not restore: "
                              "`{} --endpoints URLS` prints the steps that replace one",
                              base::Message(decided.status()), ReadingCommand(context_, "plan")));
    }
    if (!decided.ok()) return HostFailure(decided.status());
    recover::Plan& plan = result_.plan = *std::move(decided);
    if (plan.journal.action <= recover::Action::kRepair) WarnOfAlarm();
    if (plan.journal.action == recover::Action::kNothing) {
      for (const std::string& warning : plan.warnings) context_.messages.Warn(warning);
      WarnOfReturned(plan.members);
      return absl::OkStatus();
    }

    std::optional<RecoveryPoint> point;
    if (plan.members.front().treatment == recover::Treatment::kRestore) {
      RETURN_IF_ERROR(backups_.status());
      point.emplace(context_, *backups_, seen_);
      PointRequest wanted = request_.point.value_or(PointRequest());
      wanted.ask = request_.ask_unproven;
      RETURN_IF_ERROR(point->Choose(wanted, &plan));
      RETURN_IF_ERROR(
          HostFailure(recover::CheckQuota(fleet_, point->Reader(), point->db_bytes(), &plan)));
    }
    RETURN_IF_ERROR(HostFailure(recover::Preflight(fleet_, plan, point ? point->db_bytes() : 0)));
    const absl::Status supplied =
        recover::PlanSupply(fleet_, {request_.from, request_.image, ENGRAM_VERSION}, &plan);
    if (!person_.print_only) RETURN_IF_ERROR(HostFailure(supplied));
    if (!supplied.ok()) plan.warnings.emplace_back(base::Message(supplied));
    for (const std::string& warning : plan.warnings) context_.messages.Warn(warning);
    if (person_.print_only) return absl::OkStatus();
    const base::Duration shown = clock_.Monotonic();
    if (!person_.confirm(recover::PlanText(plan, context_.cluster.name))) {
      result_.outcome =
          Failure(kUnsafe, is_last ? "this plan was not carried out: answer yes, or add --yes"
                                   : "nothing was changed: answer yes, or add --yes");
      return absl::OkStatus();
    }
    if (const bool waited = clock_.Monotonic() - shown > kPlanFreshFor; waited || plan.doubts) {
      const absl::Status same = CheckUnchanged(waited);
      RETURN_IF_ERROR(absl::IsAborted(same) && !is_last ? same : HostFailure(same));
    }

    for (const recover::Member& member : plan.members) {
      if (member.unproven) started_.insert(member.destination);
    }
    RecordBeginning(plan);
    const auto executed = recover::Execute(
        fleet_, seen_, point ? CountingReader(*point) : recover::StoreReader(), request_.judge,
        person_.progress,
        [this, began] {
          RETURN_IF_ERROR(CheckOldClusterIsSilent(began));
          EndTimelines();
          if (const absl::Status issued = IssueKeysToNewKeepers(context_, fleet_, &result_.plan);
              !issued.ok()) {
            context_.messages.Warn(
                fmt::format("the kit has not endorsed the new keepers: {}", base::Message(issued)));
          }
          return absl::OkStatus();
        },
        &plan);
    if (absl::IsAborted(executed.status()) && !is_last) return executed.status();
    if (!executed.ok()) {
      return Failure(ExitOf(HostFailure(executed.status())),
                     fmt::format("{}. No data was deleted; the same command goes on from here",
                                 base::Message(executed.status())));
    }
    return Conclude(*executed);
  }

  // After a failed check the recovery stays open, so that the same --to restores nothing again.
  absl::Status Conclude(const recover::Executed& executed) {
    recover::Plan& plan = result_.plan;
    recover::Report& report = result_.report.emplace(
        recover::Report{.cluster = context_.cluster.name,
                        .by = by_,
                        .journal = plan.journal,
                        .members = plan.members,
                        .steps = executed.steps,
                        .waited_for_services = executed.waited_for_services});
    person_.progress(fmt::format("[{0}/{0}] Check the cluster", plan.StepCount()));
    recover::CheckCluster(fleet_, plan.members, plan.journal.cluster_id, seen_.known.revision,
                          plan.journal, OnCheck());
    report.rto = clock_.Wall() - plan.journal.began;
    recover::CheckKeepers(fleet_, plan.members, context_.cluster.name, executed.keepers, OnCheck());
    FindNewSigners();
    if (!result_.new_signers.empty()) {
      context_.messages.Note(fmt::format(
          "so that the new keepers can read the earlier backups, run this on one of "
          "their hosts, with a copy of the recovery kit or identity: {} --yes --identity FILE",
          provision::KeeperCommand(plan.members.front().setup, "keys rewrap",
                                   context_.cluster.name)));
    }
    Record(report);
    if (!report.Passed()) return absl::OkStatus();
    result_.outcome = HostFailure(recover::Finish(fleet_, &plan));
    return absl::OkStatus();
  }

  recover::OnCheck OnCheck() {
    return [this](const drill::Phase& check) {
      result_.report->checks.push_back(check);
      person_.progress(fmt::format("      {:6} {}: {} ({})", check.passed ? "ok" : "FAILED",
                                   check.name, check.text, text::SpanText(check.took)));
      if (check.passed || !result_.outcome.ok()) return;
      result_.outcome = Failure(kUnproven, fmt::format("{}: {}", check.name, check.text));
    };
  }

  void FindNewSigners() {
    if (!backups_.ok()) return;
    std::vector<std::string> known;
    // With those that the kit has endorsed meanwhile.
    const repository::ReaderKeys keys =
        repository::KeysInForce(*backups_).value_or(backups_->keys());
    for (const vault::VerifyingKey& key : keys.trusted) known.push_back(key.ToString());
    for (const recover::Member& member : result_.plan.members) {
      const std::string signer = recover::SignerOf(member.files, member.setup);
      if (signer.empty() || std::ranges::count(known, signer) > 0) continue;
      known.push_back(signer);
      result_.new_signers.push_back(signer);
    }
  }

  void RecordBeginning(const recover::Plan& plan) const {
    const catalog::Time began = plan.journal.began;
    const std::string name =
        fmt::format("{}-{:08x}{}", base::CompactUtc(began), context_.env.random.Next() & 0xffffffff,
                    repository::kRecoveryBegunEnding);
    const nlohmann::json json = {{"action", recover::ActionName(plan.journal.action)},
                                 {"began", base::Rfc3339(began)},
                                 {"at", base::Rfc3339(clock_.Wall())},
                                 {"by", text::Escape(by_)}};
    const absl::Status recorded = Record(name, json, plan.members, /*beforehand=*/true);
    if (recorded.ok()) return;
    context_.messages.Warn(
        fmt::format("the start of this run is not recorded: {}", base::Message(recorded)));
  }

  void Record(const recover::Report& report) const {
    const absl::Status recorded = Record(recover::ReportName(report), recover::ReportJson(report),
                                         report.members, /*beforehand=*/false);
    if (recorded.ok()) return;
    context_.messages.Warn(fmt::format("the report is not recorded: {}", base::Message(recorded)));
  }

  // By this machine if it can sign, else by a keeper.
  absl::Status Record(const std::string& name, const nlohmann::json& json,
                      const std::vector<recover::Member>& members, bool beforehand) const {
    const auto is_spare = [](const auto& host) {
      return host.second.journal.has_value() && host.second.journal->rehearsal;
    };
    if (request_.rehearsal || std::ranges::any_of(seen_.hosts, is_spare)) return absl::OkStatus();
    repository::OpenOptions options;
    // The cluster may be down, and must not wait for a store.
    if (beforehand) options.timeout = std::chrono::seconds(5);
    absl::Status recorded = repository::RecordRecovery(
        Backups::Of(context_.env, context_.config, context_.cluster, options), name, json);
    for (const recover::Member& member : members) {
      const auto config = recover::KeeperConfigOf(member.files, member.setup);
      if (recorded.ok() || !config.has_value()) continue;
      const std::string inbox = repository::RecoveryInbox(config->state_dir, context_.cluster.name);
      // A new host's state directory is made by a later step, for the keeper's user.
      const std::string guard =
          beforehand ? fmt::format("[ -d {} ] || {{ echo 'it has no keeper yet' >&2; exit 1; }}\n",
                                   text::ShellQuote(config->state_dir))
                     : "";
      recorded =
          fleet_.remote(member.destination)
              .Run(guard + recover::HandOverScript(base::JoinPath(inbox, name)),
                   {.input = json.dump(-1, ' ', true, nlohmann::json::error_handler_t::replace)})
              .status();
    }
    return recorded;
  }

  const Context& context_;
  const RecoverRequest& request_;
  const engine::Operator& person_;
  const recover::Placement placement_;
  base::Clock& clock_;
  const std::string by_;
  absl::StatusOr<Backups> backups_;
  recover::Fleet fleet_;
  recover::Observations seen_;
  std::set<std::string> started_;        // the hosts whose stopped members this run has started
  catalog::Time confirmed_at_start_{0};  // by a keeper's clock, which may be ahead of this one
  RecoverResult result_;
};

}  // namespace

absl::StatusOr<RecoverResult> Recover(const Context& context, const RecoverRequest& request) {
  if (context.trust_any_signer) {
    return Failure(kUsage,
                   "recover installs bundles as root, so it needs --trusted-signer in place of "
                   "--trust-any-signer");
  }
  if (!request.hosts.hosts.empty()) {
    return Failure(
        kUsage, fmt::format("--host {}: give NAME=SSH-DESTINATION", request.hosts.hosts.front()));
  }
  if (!request.image.empty() && !request.image.ends_with(".tar") &&
      !provision::IsImageName(request.image)) {
    return Failure(
        kUsage, fmt::format("--image {}: give REGISTRY/PATH:TAG, or an archive that ends in .tar",
                            request.image));
  }
  const catalog::Time began = context.env.clock.Wall();
  if (!request.check_only) RETURN_IF_ERROR(CheckKitIsNotStolen(context));
  ASSIGN_OR_RETURN(const auto scratch,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));
  ASSIGN_OR_RETURN(recover::FleetOptions options,
                   FleetOptionsOf(context, request.hosts, "recover", scratch->path()));
  if (request.check_only) options.holder.clear();
  const std::string by =
      fmt::format("{}@{}", restore::OwnerName(::geteuid()), repository::HostName());
  return RecoveryRun(context, request, std::move(options), by + repository::SudoText(),
                     OpenBackups(context))
      .Run(began);
}

nlohmann::json ToJson(const RecoverResult& result) {
  if (result.report.has_value()) {
    nlohmann::json out = recover::ReportJson(*result.report);
    out["new_signers"] = result.new_signers;
    return out;
  }
  const recover::Journal& journal = result.plan.journal;
  nlohmann::json out = {{"action", recover::ActionName(journal.action)},
                        {"members", recover::MembersJson(result.plan.members)},
                        {"steps", nlohmann::json::array()}};
  for (const recover::Step& step : result.plan.steps)
    out["steps"].push_back({{"name", step.work.title}});
  if (journal.revision > 0) out["revision"] = journal.revision;
  if (const std::string lost = recover::LossText(journal); !lost.empty()) out["lost"] = lost;
  return out;
}

nlohmann::json RecoveryHistory(const Context& context, const Backups& backups) {
  const repository::Recoveries found = repository::ReadRecoveries(backups, kRecoveriesShown);
  for (const absl::Status& failure : found.failures) {
    context.messages.Warn(std::string(base::Message(failure)));
  }
  return nlohmann::json(found.reports);
}

}  // namespace ops
