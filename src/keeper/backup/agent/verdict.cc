#include "agent/verdict.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <map>
#include <utility>

#include "base/status.h"
#include "config/units.h"
#include "text/format.h"

namespace agent {
namespace {

using catalog::Remedy;
using catalog::Risk;
using catalog::RiskKind;

constexpr base::Duration kUploadAllowance = std::chrono::seconds(10);

// After an upgrade or a change of the set-up, the daemon has so long to pass a drill.
constexpr base::Duration kLastVerdictHolds = std::chrono::hours(1);

// A scheduled check may be late by one interval, within these bounds.
constexpr base::Duration kOverdueGraceMin = std::chrono::hours(1);
constexpr base::Duration kOverdueGraceMax = std::chrono::hours(24);

std::string WholeSeconds(base::Duration span) {
  return config::DurationText(std::chrono::floor<std::chrono::seconds>(span));
}

void JudgeHistory(const StoreSummary& stores, const absl::StatusOr<capture::HistoryMark>& now,
                  Verdict* verdict) {
  verdict->suspect = !stores.alarm.empty();
  if (stores.alarm_is_dispute) {
    verdict->risks.push_back({RiskKind::kMembersDisagree,
                              stores.alarm,
                              "replace the member that differs, and run",
                              {Remedy::kAccept, Remedy::kBackup}});
  } else if (!stores.alarm.empty()) {
    verdict->risks.push_back({RiskKind::kAlarm,
                              stores.alarm,
                              "restore the last good point, or if this was intended, run",
                              {Remedy::kAccept}});
    if (stores.alarm_awaits_snapshot)
      verdict->risks.back().remedies = {Remedy::kBackup, Remedy::kAccept};
  }
  if (now.ok() && !now->split.empty()) {
    verdict->suspect = true;
    verdict->risks.push_back({RiskKind::kClusterSplit, now->split + "; only the first is backed up",
                              "stop the wrong members"});
  }
  if (!now.ok() || !now->quorum || !stores.timeline.has_value()) return;
  const std::string why = capture::WhyAnotherHistory(stores.mark, *now);
  if (why.empty()) return;
  verdict->suspect = true;
  verdict->risks.push_back(
      {RiskKind::kHistoryDiverged,
       "the cluster is suspect: its history has diverged from the backups: " + why,
       "restore a backup, or to keep this history too, run",
       {Remedy::kBackup}});
}

// Whether the quorum confirms that the stores have its newest revision.
bool NothingIsUnsaved(const Evidence& evidence) {
  return evidence.stores.ok() && evidence.cluster.ok() && evidence.cluster->quorum &&
         evidence.cluster->revision == evidence.stores->restorable_revision;
}

// The stores hear of an idle cluster only by heartbeats. While nothing is unsaved, only a daemon
// that misses those is a risk.
base::Duration RpoLimitFor(const config::Policy& policy, const Evidence& evidence) {
  const bool idle = !evidence.daemon_rpo.has_value() && NothingIsUnsaved(evidence);
  return idle && policy.archive() ? std::max(RpoLimit(policy), 3 * kHeartbeatEvery)
                                  : RpoLimit(policy);
}

void JudgeRpo(const config::Cluster& cluster, const Evidence& evidence, catalog::Time now,
              Verdict* verdict) {
  verdict->rpo = evidence.daemon_rpo;
  if (evidence.stores.ok()) {
    const StoreSummary& stores = *evidence.stores;
    const std::optional<catalog::Time>& until =
        NothingIsUnsaved(evidence) ? stores.restorable_until : stores.complete_until;
    if (!stores.restorable_until.has_value()) {
      verdict->risks.push_back({RiskKind::kNoRestorePoint,
                                "the current timeline has no backup that can be restored",
                                "",
                                {Remedy::kBackup}});
    } else if (!until.has_value()) {
      if (!verdict->rpo.has_value()) {
        verdict->risks.push_back({RiskKind::kRestorePointOverdue,
                                  "the age of the newest restore point is unknown",
                                  "",
                                  {Remedy::kBackup}});
      }
    } else if (*until <= now + kClockSkewMax) {
      verdict->rpo = evidence.daemon_rpo.value_or(std::max(base::Duration(0), now - *until));
    } else if (!verdict->rpo.has_value()) {
      verdict->risks.push_back(
          {RiskKind::kRecordInFuture,
           fmt::format(
               "the newest record is {} ahead of this machine's clock, so its age cannot be told",
               WholeSeconds(*until - now)),
           "synchronize the clocks of this machine and the keepers; if one was set back, wait that "
           "long"});
    }
  }
  const base::Duration limit = RpoLimitFor(cluster.policy, evidence);
  if (verdict->rpo.has_value() && *verdict->rpo > limit + evidence.stores_read_in) {
    verdict->restore_point_overdue = true;
    verdict->risks.push_back(
        {RiskKind::kRestorePointOverdue,
         fmt::format("the newest restore point is {} old, and the policy allows {}",
                     WholeSeconds(*verdict->rpo), WholeSeconds(limit)),
         verdict->quorum && evidence.daemon_problems.empty()
             ? "is the daemon running? Start it, or run"
             : "end the other risks, and run",
         {Remedy::kBackup}});
  }
}

void JudgeSufficiency(const StoreSummary& stores, std::vector<Risk>* risks) {
  const Sufficiency& found = stores.sufficiency;
  if (found.no_common_recipient || found.own_recipients_lag) {
    risks->push_back({RiskKind::kRecipientsDiffer,
                      found.no_common_recipient
                          ? "no single identity decrypts all that the newest restore point needs"
                          : "no recipient of this keeper decrypts the newest restore point",
                      "put the same recovery recipient into encryption.recipients of every keeper, "
                      "restart them, and run",
                      {Remedy::kBackup}});
  }
  if (stores.identity_is_foreign) {
    risks->push_back({RiskKind::kRecipientsDiffer,
                      "no identity in identity_file belongs to a recipient, so this host cannot "
                      "restore",
                      "put the right identity there, and run",
                      {Remedy::kCheck}});
  }
  if (stores.member_disk_risk.has_value()) risks->push_back(*stores.member_disk_risk);
  // These have risks of their own, which say more.
  if (stores.copies_missing > 0 || !stores.unreadable.empty()) return;
  for (const std::string& store : found.lagging_stores) {
    risks->push_back({RiskKind::kStoreLags,
                      "the newest restore point is missing in store " + store,
                      "",
                      {Remedy::kBackup}});
  }
}

void JudgeStores(const StoreSummary& stores, std::vector<Risk>* risks) {
  if (const std::optional<catalog::Object>& newest = stores.newest_snapshot; newest.has_value()) {
    if (!catalog::Usable(*newest) || !newest->damaged.empty()) {
      risks->push_back({RiskKind::kSnapshotDamaged,
                        "the newest snapshot is damaged or missing: " + newest->name,
                        "",
                        {Remedy::kBackup}});
    }
    if (catalog::IsDistrusted(*newest)) {
      risks->push_back({RiskKind::kSnapshotDistrusted,
                        "the newest snapshot may hold a wrong value",
                        "replace the member that disagreed, and run",
                        {Remedy::kBackup}});
    }
    if (catalog::TakenWithoutQuorum(*newest)) {
      risks->push_back({RiskKind::kSnapshotWithoutQuorum,
                        "the newest snapshot was taken without a quorum and may lack writes",
                        "once the quorum is back, run",
                        {Remedy::kBackup}});
    }
  }
  risks->insert(risks->end(), stores.bundle_risks.begin(), stores.bundle_risks.end());
  for (const std::string& store : stores.unreadable) {
    risks->push_back({RiskKind::kStoreUnreadable,
                      fmt::format("store {} cannot be read", store),
                      "make it reachable; to see why it is not, run",
                      {Remedy::kCheck}});
  }
  if (stores.copies_missing > 0) {
    risks->push_back(
        {RiskKind::kCopiesMissing,
         text::Counted(stores.copies_missing, "copy", "copies") + " missing in a store",
         "",
         {Remedy::kCopy}});
  }
  if (stores.objects_lost > 0) {
    risks->push_back(
        {RiskKind::kObjectsLost,
         text::Counted(stores.objects_lost, "object has", "objects have") + " no intact copy",
         "put the files back, or accept the loss with",
         {Remedy::kAcknowledge}});
  }
  if (stores.findings > 0) {
    risks->push_back(
        {RiskKind::kLogFindings,
         text::Counted(stores.findings, "finding") + " in the logs",
         "find out who changed the store. To rebuild what can be rebuilt and accept the rest, run",
         {Remedy::kRepair, Remedy::kAcknowledge}});
  }
}

std::string ProofText(const config::Cluster& cluster, const StoreSummary& stores,
                      catalog::Time now) {
  const Tested& tested = stores.tested;
  if (!tested.at.has_value()) {
    if (cluster.drill.every == base::Duration(0)) return "untested: drills are off";
    return tested.lacking.empty() ? "untested: no drill yet" : "untested: the set-up has changed";
  }
  const char* what = "restored, no server started";
  if (tested.by_drill.contains(kServerStarted)) what = "restored and served";
  if (tested.by_drill.contains(kApiServerStarted)) what = "restored, read by kube-apiserver";
  const bool key_untested =
      cluster.encryption_key_elsewhere && !stores.newest_snapshot->encryptions->empty();
  return fmt::format("drill {} ago: {}{}",
                     text::SpanText(std::max(base::Duration(0), now - *tested.at)), what,
                     key_untested ? "; key kept elsewhere" : "");
}

// Requires `evidence.stores`, and the last drill in the verdict.
void JudgeTested(const config::Cluster& cluster, const Evidence& evidence, catalog::Time now,
                 Verdict* verdict) {
  const Tested& tested = evidence.stores->tested;
  const base::Duration every = cluster.drill.every;
  verdict->drill_overdue = tested.at.has_value() && IsOverdue(*tested.at, every, now);
  if (verdict->drill.has_value() && !verdict->drill->passed) return;
  verdict->tested = tested.at.has_value();
  verdict->proof = ProofText(cluster, *evidence.stores, now);
  if (verdict->drill_overdue) {
    verdict->risks.push_back({RiskKind::kDrillOverdue,
                              fmt::format("the drill that is scheduled every {} is overdue",
                                          config::DurationText(every)),
                              "",
                              {Remedy::kDrill}});
  }
  const bool last_verdict_holds = evidence.last_tested != catalog::Time(0) &&
                                  !IsInFuture(evidence.last_tested, now) &&
                                  now - evidence.last_tested < kLastVerdictHolds;
  if (verdict->tested || every == base::Duration(0) || last_verdict_holds) return;
  // Without a restore point there is nothing to drill, and that is a risk of its own.
  if (!evidence.stores->restorable_until.has_value()) return;
  verdict->risks.push_back({RiskKind::kUntested,
                            tested.lacking.empty() ? "no drill has passed yet"
                                                   : "no drill has passed with " + tested.lacking,
                            "wait for the daemon's, or run",
                            {Remedy::kDrill}});
}

// Requires `evidence.stores`.
void JudgeVerification(const config::Cluster& cluster, const Evidence& evidence, catalog::Time now,
                       Verdict* verdict) {
  for (const std::string& store : cluster.stores) {
    // A verification that never ran has been due since there is something to verify.
    std::optional<catalog::Time> last = evidence.stores->oldest_snapshot_at;
    if (const auto found = evidence.schedules.verify.find(store);
        found != evidence.schedules.verify.end() && !IsInFuture(found->second, now)) {
      last = found->second;
    }
    if (!last.has_value() || !IsOverdue(*last, cluster.verify.every, now)) continue;
    verdict->verification_overdue = true;
    verdict->risks.push_back(
        {RiskKind::kVerificationOverdue,
         fmt::format("the verification of store {} that is scheduled every {} is overdue", store,
                     config::DurationText(cluster.verify.every)),
         "see the daemon's log, or run",
         {Remedy::kVerify}});
  }
}

// A member that refuses the keeper is running, so `recover` would be the wrong advice.
Risk RiskOfNoResponse(const config::Cluster& cluster, const absl::Status& why) {
  if (absl::IsAborted(why))  // see AskCluster
    return {RiskKind::kClusterSilent, std::string(base::Message(why)), "add that to `endpoints`"};
  // etcd reports a wrong password as InvalidArgument.
  if (!absl::IsInvalidArgument(why) && !absl::IsUnauthenticated(why) &&
      !absl::IsPermissionDenied(why)) {
    return {RiskKind::kClusterSilent,
            fmt::format("the cluster does not respond: {}", base::Message(why)),
            "start its members, or run",
            {Remedy::kRecover}};
  }
  std::string advice = "correct `user` or `tls` in the configuration";
  if (cluster.user.has_value()) {
    const std::string& where = cluster.user->password.where;
    advice = fmt::format("correct the password of user `{}` in {}, or that user's roles",
                         cluster.user->name, where.empty() ? "`password_command`" : where);
  }
  return {RiskKind::kClusterRefuses,
          fmt::format("the keeper cannot log in to the cluster: {}", base::Message(why)),
          advice + ", and run",
          {Remedy::kCheck}};
}

// What any reader of the stores can tell, whatever the policy and whichever stores it reaches.
bool IsOfStoredData(const Risk& risk) {
  constexpr RiskKind kKinds[] = {RiskKind::kAlarm,          RiskKind::kMembersDisagree,
                                 RiskKind::kNoRestorePoint, RiskKind::kSnapshotDamaged,
                                 RiskKind::kObjectsLost,    RiskKind::kLogFindings,
                                 RiskKind::kDrillFailed};
  return std::ranges::count(kKinds, risk.kind) > 0;
}

// Requires a keeper that runs.
void AdoptVerdictsOf(const std::vector<KeeperState>& keepers, Verdict* verdict) {
  std::erase_if(verdict->risks, std::not_fn(IsOfStoredData));
  verdict->rpo.reset();
  verdict->restore_point_overdue = verdict->drill_overdue = false;
  std::map<RiskKind, std::pair<std::vector<std::string>, std::string>> causes;  // hosts, and a text
  for (const KeeperState& keeper : keepers) {
    if (!keeper.Runs()) continue;
    if (keeper.rpo.has_value())
      verdict->rpo = std::min(*keeper.rpo, verdict->rpo.value_or(*keeper.rpo));
    for (const repository::Cause& cause : keeper.causes) {
      auto& [hosts, text] =
          causes.try_emplace(cause.kind, std::vector<std::string>(), cause.text).first->second;
      if (std::ranges::count(hosts, keeper.Name()) == 0) hosts.push_back(keeper.Name());
    }
    verdict->quorum = verdict->quorum || keeper.SawQuorum();
  }
  for (const auto& [kind, said] : causes) {
    verdict->suspect = verdict->suspect || kind == RiskKind::kAlarm ||
                       kind == RiskKind::kMembersDisagree || kind == RiskKind::kHistoryDiverged ||
                       kind == RiskKind::kClusterSplit;
    if (std::ranges::count(verdict->risks, kind, &Risk::kind) > 0) continue;
    verdict->risks.push_back(RiskOn(said.first, {.kind = kind, .text = said.second}));
  }
}

void JudgeKeepers(const config::Cluster& cluster, const StoreSummary& stores, Verdict* verdict) {
  verdict->by_keepers = cluster.endpoints.empty() && !stores.keepers.empty();
  const bool any_runs = std::ranges::any_of(stores.keepers, &KeeperState::Runs);
  if (verdict->by_keepers && any_runs) AdoptVerdictsOf(stores.keepers, verdict);
  for (const KeeperState& keeper : stores.keepers) {
    // One that was just stopped may be restarting, and the others cover for it.
    const bool missed = keeper.state == KeeperState::kSilent || (verdict->by_keepers && !any_runs);
    if (!missed || keeper.writer == stores.own_writer) continue;
    verdict->risks.push_back({RiskKind::kKeeperSilent,
                              keeper.SilenceText(),
                              "start it, or if its node is gone for good, run",
                              {Remedy::kRetire}});
  }
}

}  // namespace

bool IsOverdue(catalog::Time last, base::Duration every, catalog::Time now) {
  // A date in the future says nothing of when it ran.
  const base::Duration grace = std::clamp(every, kOverdueGraceMin, kOverdueGraceMax);
  return every > base::Duration(0) && (now - last > every + grace || IsInFuture(last, now));
}

base::Duration RpoLimit(const config::Policy& policy) {
  return 2 * (policy.archive() ? policy.segment_every : policy.full_every) + kUploadAllowance;
}

std::optional<DrillResult> JudgeDrill(const Evidence& evidence, catalog::Time now) {
  std::optional<DrillResult> last = evidence.scheduled_drill;
  if (evidence.stores.ok()) KeepLaterDrill(evidence.stores->drill, now, &last);
  return last;
}

Verdict Judge(const config::Cluster& cluster, const Evidence& evidence, catalog::Time now) {
  Verdict verdict{.quorum = evidence.cluster.ok() && evidence.cluster->quorum};
  if (verdict.quorum) verdict.members = evidence.cluster->members;
  std::vector<Risk>& risks = verdict.risks;
  if (evidence.stores.ok()) {
    JudgeHistory(*evidence.stores, evidence.cluster, &verdict);
  } else {
    risks.push_back(
        {RiskKind::kStoreUnreadable,
         fmt::format("the backups are unknown: {}", base::Message(evidence.stores.status())),
         "make a store reachable; to see why none is, run",
         {Remedy::kCheck}});
  }
  if (cluster.endpoints.empty()) {
    risks.push_back(
        {RiskKind::kClusterUnknown, "the state of the cluster is unknown", "give --endpoints"});
  } else if (!evidence.cluster.ok()) {
    risks.push_back(RiskOfNoResponse(cluster, evidence.cluster.status()));
  } else if (!evidence.cluster->quorum) {
    risks.push_back({RiskKind::kQuorumLost,
                     "the cluster has no quorum",
                     "start its members, or run",
                     {Remedy::kRecover}});
  }
  JudgeRpo(cluster, evidence, now, &verdict);
  if (evidence.stores.ok()) {
    JudgeStores(*evidence.stores, &risks);
    JudgeSufficiency(*evidence.stores, &risks);
  }

  verdict.drill = JudgeDrill(evidence, now);
  verdict.proof = "unknown";
  if (verdict.drill.has_value() && !verdict.drill->passed) {
    verdict.proof = "the last drill failed";
    risks.push_back({RiskKind::kDrillFailed,
                     "the last drill failed",
                     "to see why, and again once that is fixed, run",
                     {Remedy::kDrill}});
  }
  if (evidence.stores.ok()) {
    JudgeTested(cluster, evidence, now, &verdict);
    JudgeVerification(cluster, evidence, now, &verdict);
  }
  // An outage only makes retention wait.
  if (std::string text = maintenance::ClockText(evidence.clock, cluster.retention);
      !text.empty() && !evidence.clock.while_away) {
    risks.push_back({RiskKind::kClockChanged, std::move(text),
                     "correct the clock, or if it is right now, wait"});
  }
  for (const std::string& problem : evidence.daemon_problems) {
    risks.push_back({RiskKind::kDaemonProblem,
                     problem,
                     "the daemon goes on once that is fixed; for details, run",
                     {Remedy::kCheck}});
  }
  if (!evidence.heartbeat_problem.empty())
    risks.push_back({RiskKind::kHeartbeatFails, evidence.heartbeat_problem});
  if (evidence.stores.ok()) JudgeKeepers(cluster, *evidence.stores, &verdict);
  return verdict;
}

bool Verdict::BacksUp() const {
  return std::ranges::all_of(risks, [](const Risk& risk) {
    return risk.kind == RiskKind::kUntested || risk.kind == RiskKind::kStoresOnMemberDisk ||
           risk.kind == RiskKind::kMemberDiskUnknown || risk.kind == RiskKind::kKeeperSilent ||
           risk.kind == RiskKind::kHeartbeatFails;
  });
}

std::vector<std::string> Verdict::Sentences() const {
  std::vector<std::string> sentences(risks.size());
  std::ranges::transform(risks, sentences.begin(), &Risk::Sentence);
  return sentences;
}

}  // namespace agent
