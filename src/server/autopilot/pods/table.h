// The supervisor's rows for a pod: how it starts, what its running member does, and when it may
// stop. Pure functions, in which the first row that matches decides. The table is in
// docs/internals/pods.md.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>

#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "pods/names.h"
#include "pods/pod_state.h"
#include "pods/record.h"
#include "pods/release.h"

namespace pods {

inline constexpr char kRestoreLatest[] = "latest";
inline constexpr char kRestoreNever[] = "never";
// Whether an --engram-restore names a time, a revision or a file.
inline bool NamesAPoint(const std::string& source) {
  return source != kRestoreLatest && source != kRestoreNever;
}
// Whether an --engram-restore names a snapshot file, and not a point of the backups.
inline bool IsSnapshotFile(const std::string& source) { return source.starts_with('/'); }

// What a pod has read. `peers` has every other pod that is within the replicas, in the record or
// in its membership.
struct Surroundings {
  absl::StatusOr<int> replicas = absl::UnavailableError("it was not read");
  absl::StatusOr<std::optional<Record>> record = absl::UnavailableError("it was not read");
  PeerStates peers;

  // Null if there is none, or it cannot be read.
  const Record* known_record() const;
  bool RecordNamesAnother(uint64_t cluster_id) const;
  // Also if a survivor has gone on since `epoch`.
  bool RecordSupersedes(uint64_t cluster_id, std::optional<uint64_t> epoch) const;
};

// Of the peers that have a quorum, in a cluster that the record allows.
std::set<std::string> UrlsWithQuorum(const Names& names, const Surroundings& around);

struct StartFacts {
  Holding own = Holding::kNothing;  // kFiles if a member can try to start from them
  Surroundings around;
  std::string restore = kRestoreLatest;
  std::optional<absl::StatusOr<Backups>> backups;  // empty until kFindBackups
  // Wall times. A point or a file may undo what was backed up until the first.
  base::Duration undo_until{};
  base::Duration started{};  // of this wait, so that no time that was in the future comes true
};
enum class StartStep : uint8_t { kStart, kMoveAside, kJoin, kFindBackups, kRestore, kFound, kWait };
struct StartDecision {
  StartStep step = StartStep::kWait;
  std::string reason;  // to wait, with what a person can do
};
StartDecision DecideStart(const Names& names, const StartFacts& facts);

struct MemberFacts {
  PodState own;
  uint64_t leader = 0;
  cluster::Membership::ViewPtr view;
  Surroundings around;
  bool votes = true;
  std::string restore = kRestoreLatest;
  bool was_recorded = true;             // the record has had this member
  bool has_served_in_this_pod = false;  // so nobody has changed its volume since
  std::optional<uint64_t> epoch;        // of its volume
  int64_t revision = 0;
  uint64_t auth_revision = 1;
  uint64_t position = 0;  // for the record, if that is due
  // Read only where there is no record, and the member may not campaign yet.
  absl::StatusOr<Backups> backups = Backups();
};
enum class RunStep : uint8_t {
  kGoOn,
  kRetire,     // the release runs another cluster, or another history of it
  kGoOnAlone,  // as with --force-new-cluster
  kUpdateRecord,
  kHandOver,  // the leadership, to `member`
  kRemove,    // `member`
  kWait,
};
struct RunDecision {
  RunStep step = RunStep::kGoOn;
  uint64_t member = 0;
  std::string reason;  // to wait or retire
};
// What the member makes of `record`. A file in its values then counts as used, also if the cluster
// did not come from it: without backups, nothing else shows that a later restore would undo writes.
Record RecordAfter(Record record, const Names& names, const MemberFacts& facts);
RunDecision DecideRun(const Names& names, const MemberFacts& facts);

// facts.leader, or 0 if that has gone: only a voter finds that out by raft.
uint64_t LivingLeader(const MemberFacts& facts);
// Whether its cluster runs, but may not know this member, or this member none of its peers. A
// survivor's step can leave that.
bool SeemsLeftOut(const MemberFacts& facts);
// For a member without a leader. One whose log ends before the record's position could not be
// elected anyway, unless a majority of the volumes are old copies.
bool MayCampaign(const Names& names, const MemberFacts& facts);
// For a member that has caught up: how the record shows that its data is an old copy, or empty.
std::optional<std::string> SignOfOldData(const Names& names, const MemberFacts& facts);
// Before its first client: why to wait, or empty.
std::optional<std::string> ReasonNotToServe(const Names& names, const MemberFacts& facts);

// After SIGTERM: why the member should still run, or empty.
std::optional<std::string> ReasonToStay(const Names& names, const MemberFacts& facts);

// Whether `member` is a pod that the StatefulSet no longer wants. At 0 replicas none is.
bool IsBeyond(const Names& names, const cluster::Member& member, const Surroundings& around);

}  // namespace pods
