// One reason why a cluster is not protected, and what ends it. Plain values; any thread.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace catalog {

// Each has a row in risk.cc. kDaemonProblem is the last.
enum class RiskKind {
  kAlarm,
  kMembersDisagree,
  kHistoryDiverged,
  kClusterSplit,
  kClusterUnknown,
  kClusterSilent,
  kClusterRefuses,
  kQuorumLost,
  kNoRestorePoint,
  kRestorePointOverdue,
  kRecordInFuture,
  kClockChanged,
  kStoreUnreadable,
  kStoreLags,
  kStoresOnMemberDisk,
  kMemberDiskUnknown,
  kRecipientsDiffer,
  kSnapshotDamaged,
  kSnapshotDistrusted,
  kSnapshotWithoutQuorum,
  kCopiesMissing,
  kObjectsLost,
  kLogFindings,
  kBundleIncomplete,
  kBundleLacksKey,
  kBundleExpires,
  kBundleOverdue,
  kDrillFailed,
  kDrillOverdue,
  kUntested,
  kVerificationOverdue,
  kKeeperSilent,
  kHeartbeatFails,
  kDaemonProblem,
};

// As recorded verdicts and reports have it, such as "quorum_lost". It never changes.
std::string_view NameOf(RiskKind kind);
// A name that only a later release knows is a problem of that daemon.
RiskKind RiskKindNamed(std::string_view name);
// One sentence without flags, paths or ids.
std::string_view TitleOf(RiskKind kind);

// A command of engram-keeper.
enum class Remedy {
  kAccept,
  kAcknowledge,
  kBackup,
  kCheck,
  kCopy,
  kDrill,
  kRecover,
  kRepair,
  kRetire,
  kStatus,
  kTakeBundle,
  kVerify
};

// Its words, such as "bundle take".
std::string_view WordsOf(Remedy remedy);

struct Risk {
  RiskKind kind;
  std::string what;
  // What only a person can do or decide; may be empty. It leads up to the commands, if there are
  // any.
  std::string advice;
  std::vector<Remedy> remedies;  // in order

  // "WHAT: ADVICE".
  std::string Text() const;
  // The same, followed by the commands in short.
  std::string Sentence() const;
};

}  // namespace catalog
