// How often a run met each fault and each rare path.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace sim {

// clang-format off
#define ENGRAM_SIM_COUNTS(X) \
  X(kRequests, "requests") \
  X(kResponses, "requests with a result") \
  X(kUnknownApplied, "requests without a result that took effect") \
  X(kUnknownLost, "requests without a result that did not") \
  X(kAbandoned, "requests cancelled while they were held") \
  X(kDenied, "requests denied by auth") \
  X(kReads, "linearizable reads") \
  X(kRenewals, "lease renewals") \
  X(kLocksGivenUp, "locks whose holder got no renewal in time") \
  X(kForwardedCalls, "lease calls forwarded to the leader") \
  X(kExpiries, "expired leases") \
  X(kLeaseCheckpoints, "lease checkpoints") \
  X(kRefusingPorts, "peer ports that refuse while clients connect") \
  X(kWatchEvents, "watch events") \
  X(kWatchesCompacted, "watches cancelled by a compaction") \
  X(kPowerCuts, "power cuts") \
  X(kKills, "killed processes") \
  X(kIoErrors, "processes ended by an I/O error") \
  X(kFullDisks, "processes ended by a full disk") \
  X(kFailedStarts, "starts ended by a fault") \
  X(kStops, "orderly stops") \
  X(kPauses, "paused processes") \
  X(kTornPages, "torn db writes") \
  X(kInterruptedCommits, "interrupted db commits") \
  X(kInterruptedDefragmentations, "interrupted defragmentations") \
  X(kInterruptedCompactions, "interrupted compactions") \
  X(kIndexFileStarts, "starts from the index file") \
  X(kIndexFileCompactions, "starts from it within a compaction") \
  X(kSkippedAudits, "starts that read no record") \
  X(kFullLoads, "restarts that read the whole db") \
  X(kSlowSyncs, "slow WAL syncs") \
  X(kPacedSyncs, "paced WAL syncs") \
  X(kWalHangs, "hung WAL disks") \
  X(kAppliedAhead, "entries applied ahead of the own WAL") \
  X(kPowerCutsAhead, "power cuts while ahead of the own WAL") \
  X(kHeldCommits, "db commits held for the WAL") \
  X(kSnapDirHangs, "hung snap directories") \
  X(kDbStalls, "stalled db commits") \
  X(kApplyStalls, "stalled apply loops") \
  X(kPartitions, "partitions") \
  X(kOneWayPartitions, "one-way partitions") \
  X(kLostMessages, "lost messages") \
  X(kDelayedMessages, "delayed messages") \
  X(kReorderedMessages, "reordered messages") \
  X(kReplacedStreams, "streams replaced before they close") \
  X(kBrokenConnections, "broken connections") \
  X(kLeaders, "elected leaders") \
  X(kSilentLeaders, "silent leaders that a member gave up") \
  X(kFrozenLeaders, "frozen leaders replaced in time") \
  X(kTransfers, "leadership transfers") \
  X(kSlowLeaders, "leaders that stayed with a slow disk") \
  X(kHungDiskTransfers, "transfers because of a hung disk") \
  X(kSlowElections, "elections while all disks are slow") \
  X(kPassedOn, "proposals passed on by a former leader") \
  X(kMembersAdded, "members added") \
  X(kMembersPromoted, "learners promoted") \
  X(kMembersRemoved, "members removed") \
  X(kWipes, "wiped data directories") \
  X(kRollbacks, "rolled-back data directories") \
  X(kChangedValues, "values changed in a db") \
  X(kRefusedDbs, "dbs refused by the check at start") \
  X(kStartChecks, "dbs accepted by the check at start") \
  X(kExceededQuotas, "quotas exceeded by other members' writes") \
  X(kReplacements, "replaced members") \
  X(kForcedClusters, "starts with --force-new-cluster") \
  X(kChangesBehindApply, "membership changes behind a stalled apply loop") \
  X(kSnapshotsSaved, "snapshots saved") \
  X(kSnapshotsInstalled, "snapshots installed") \
  X(kSnapshotsFailed, "failed snapshot transfers") \
  X(kCompactions, "compactions") \
  X(kDefragmentations, "defragmentations") \
  X(kSelfReplacements, "members that replaced themselves") \
  X(kDamagedWals, "damaged or deleted WALs") \
  X(kInterruptedReplacements, "faults during a replacement") \
  X(kLossesWhileJoining, "disks lost again while their member joined") \
  X(kLostMajorities, "majorities wiped at once") \
  X(kRepairs, "repairs that a majority confirmed") \
  X(kRepairsWithoutMajority, "repairs without a majority") \
  X(kFailingDisks, "members that gave up on their disk") \
  X(kRefusedGrowth, "writes refused by autopilot") \
  X(kDelayedWrites, "writes delayed by autopilot") \
  X(kEarlyCompactions, "early compactions") \
  X(kOvertakenWatchers, "slow watchers overtaken by one") \
  X(kOwnDefragmentations, "defragmentations by autopilot") \
  X(kPodWrites, "writes that a pod acknowledged") \
  X(kFoundings, "step: found") \
  X(kRestores, "step: restore") \
  X(kJoins, "step: join") \
  X(kRemovals, "step: remove a member beyond the replicas") \
  X(kHandOvers, "step: hand over") \
  X(kSurvivors, "step: go on as the survivor") \
  X(kSurvivorsBehind, "survivors that were known to lack writes") \
  X(kRetirements, "step: retire") \
  X(kScalings, "changes of the replicas") \
  X(kRollingRestarts, "rolling restarts") \
  X(kGracePeriodsUsed, "pods that stayed for their whole grace period") \
  X(kLostVolumes, "lost volumes and deleted claims") \
  X(kOldCopies, "times that old copies of all volumes were put back") \
  X(kDeletedNamespaces, "deleted namespaces") \
  X(kUnreportedWrites, "writes of the record that failed and took effect") \
  X(kStaleNames, "responses from the wrong pod") \
  X(kUnaskedSurvivors, "survivors that a person named unasked") \
  X(kAdvisedSteps, "steps that a person took as a pod's log said") \
  X(kUnaidedRecoveries, "runs with faults that needed no person")
// clang-format on

enum class Count : uint8_t {
#define ENGRAM_SIM_ENUMERATOR(name, text) name,
  ENGRAM_SIM_COUNTS(ENGRAM_SIM_ENUMERATOR)
#undef ENGRAM_SIM_ENUMERATOR
};

// This one and those after it count only with --autopilot.
inline constexpr Count kFirstAutopilotCount = Count::kSelfReplacements;

// The same for --pods.
inline constexpr Count kFirstPodCount = Count::kPodWrites;

inline constexpr std::array kCountNames = {
#define ENGRAM_SIM_NAME(name, text) std::string_view(text),
    ENGRAM_SIM_COUNTS(ENGRAM_SIM_NAME)
#undef ENGRAM_SIM_NAME
};

// Plain numbers: it is sent between processes as it is.
struct Counters {
  std::array<uint64_t, kCountNames.size()> values{};

  uint64_t& operator[](Count count) { return values[static_cast<size_t>(count)]; }
  void Add(const Counters& other) {
    for (size_t i = 0; i < values.size(); ++i) values[i] += other.values[i];
  }
};

}  // namespace sim
