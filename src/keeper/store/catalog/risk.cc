#include "catalog/risk.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

namespace catalog {
namespace {

struct RiskWords {
  RiskKind kind;
  std::string_view name, title;
};
constexpr RiskWords kRiskWords[] = {
    {RiskKind::kAlarm, "alarm", "The newest backups are suspect."},
    {RiskKind::kMembersDisagree, "members_disagree", "Members hold different data."},
    {RiskKind::kHistoryDiverged, "history_diverged",
     "The cluster's history has diverged from the backups."},
    {RiskKind::kClusterSplit, "cluster_split", "The cluster is split."},
    {RiskKind::kClusterUnknown, "cluster_unknown", "The state of the cluster is unknown."},
    {RiskKind::kClusterSilent, "cluster_silent", "The cluster does not respond."},
    {RiskKind::kClusterRefuses, "cluster_refuses", "The keeper cannot log in to the cluster."},
    {RiskKind::kQuorumLost, "quorum_lost", "The cluster has no quorum."},
    {RiskKind::kNoRestorePoint, "no_restore_point", "There is no backup that can be restored."},
    {RiskKind::kRestorePointOverdue, "restore_point_overdue", "A new restore point is overdue."},
    {RiskKind::kRecordInFuture, "record_in_future", "The newest backup is dated in the future."},
    {RiskKind::kClockChanged, "clock_changed", "The keeper's clock has changed."},
    {RiskKind::kStoreUnreadable, "store_unreadable", "A store cannot be read."},
    {RiskKind::kStoreLags, "store_lags", "A store lacks the newest restore point."},
    {RiskKind::kStoresOnMemberDisk, "stores_on_member_disk",
     "The backups are on the member's own disk."},
    {RiskKind::kMemberDiskUnknown, "member_disk_unknown",
     "The backups may be on the member's own disk."},
    {RiskKind::kRecipientsDiffer, "recipients_differ",
     "No single key decrypts the newest restore point."},
    {RiskKind::kSnapshotDamaged, "snapshot_damaged", "The newest snapshot is damaged or missing."},
    {RiskKind::kSnapshotDistrusted, "snapshot_distrusted",
     "The newest snapshot may hold a wrong value."},
    {RiskKind::kSnapshotWithoutQuorum, "snapshot_without_quorum",
     "The newest snapshot may lack writes."},
    {RiskKind::kCopiesMissing, "copies_missing", "A store lacks some backups."},
    {RiskKind::kObjectsLost, "objects_lost", "Some backups have no intact copy."},
    {RiskKind::kLogFindings, "log_findings", "A log of the backups is damaged."},
    {RiskKind::kBundleIncomplete, "bundle_incomplete", "A host's bundle is incomplete."},
    {RiskKind::kBundleLacksKey, "bundle_lacks_key", "No bundle has the key for some values."},
    {RiskKind::kBundleExpires, "bundle_expires", "A certificate has expired or is about to."},
    {RiskKind::kBundleOverdue, "bundle_overdue", "A bundle is overdue."},
    {RiskKind::kDrillFailed, "drill_failed", "The last drill failed."},
    {RiskKind::kDrillOverdue, "drill_overdue", "A drill is overdue."},
    {RiskKind::kUntested, "untested", "No restore has been tried with this set-up."},
    {RiskKind::kVerificationOverdue, "verification_overdue", "A verification is overdue."},
    {RiskKind::kKeeperSilent, "keeper_silent", "A keeper is silent."},
    {RiskKind::kHeartbeatFails, "heartbeat_fails", "The heartbeat URL cannot be called."},
    {RiskKind::kDaemonProblem, "daemon_problem", "The keeper reports a problem."},
};
static_assert(std::size(kRiskWords) == static_cast<size_t>(RiskKind::kDaemonProblem) + 1);

}  // namespace

std::string_view NameOf(RiskKind kind) {
  return std::ranges::find(kRiskWords, kind, &RiskWords::kind)->name;
}

RiskKind RiskKindNamed(std::string_view name) {
  const auto* const found = std::ranges::find(kRiskWords, name, &RiskWords::name);
  return found == std::end(kRiskWords) ? RiskKind::kDaemonProblem : found->kind;
}

std::string_view TitleOf(RiskKind kind) {
  return std::ranges::find(kRiskWords, kind, &RiskWords::kind)->title;
}

std::string_view WordsOf(Remedy remedy) {
  switch (remedy) {
    case Remedy::kAccept:
      return "accept";
    case Remedy::kAcknowledge:
      return "verify --acknowledge";
    case Remedy::kBackup:
      return "backup";
    case Remedy::kCheck:
      return "check";
    case Remedy::kCopy:
      return "copy";
    case Remedy::kDrill:
      return "drill run";
    case Remedy::kRecover:
      return "recover";
    case Remedy::kRepair:
      return "repair";
    case Remedy::kRetire:
      return "retire";
    case Remedy::kStatus:
      return "status";
    case Remedy::kTakeBundle:
      return "bundle take";
    case Remedy::kVerify:
      break;
  }
  return "verify --all";
}

std::string Risk::Text() const { return advice.empty() ? what : what + ": " + advice; }

std::string Risk::Sentence() const {
  std::string sentence = Text();
  std::string_view lead = advice.empty() ? ": run" : "";
  for (const Remedy remedy : remedies) {
    sentence += fmt::format("{} `engram-keeper {}`", lead, WordsOf(remedy));
    lead = ", then";
  }
  return sentence;
}

}  // namespace catalog
