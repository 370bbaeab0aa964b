// Takes one full: a snapshot of a healthy member, examined and sealed into a file. Blocking; any
// thread, one at a time for a cluster.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/random.h"
#include "bolt/tx.h"
#include "capture/cluster.h"
#include "capture/examine.h"
#include "catalog/inventory.h"
#include "snapshot/origin.h"
#include "vault/seal.h"

namespace capture {

// How long a snapshot that yields may stay open: the db grows meanwhile.
inline constexpr base::Duration kOpenMax = std::chrono::minutes(5);

struct FullOptions {
  // Where the snapshot lies while it is examined: a folder of the keeper's own (0700). It is
  // removed in every case, and after a crash by RemoveLeftSnapshot.
  std::string scratch_dir;
  std::string sealed_path;  // where the sealed file is made; durable on return
  vault::SealOptions seal;
  base::Duration survey_timeout = std::chrono::seconds(5);
  // The longest wait for one piece of the snapshot, so that a member that hangs is left.
  base::Duration stall_timeout = std::chrono::seconds(30);
  // Of the download; 0: as fast as it comes; nothing: it yields to those who write (pace.h).
  std::optional<uint64_t> bytes_per_second = 0;
  // Where it yields, so long the snapshot may stay open; above 0.
  base::Duration open_max = kOpenMax;
  // Asked between the pieces; while it says yes the download does not yield.
  std::function<bool()> urgent = {};
  // A person or a script waits for it. Unless it yields, it may use all cores.
  bool requested = false;
  // Told of the bytes received and those still to come, from the calling thread.
  std::function<void(uint64_t received, uint64_t remaining)> on_progress = {};
  // Asked before the download and between its pieces, which wait for the answer; an error gives it
  // up.
  std::function<absl::Status(const MemberState& member)> may_go_on = {};
  // Called with the db once it has passed its examination; an error gives it up.
  std::function<absl::Status(const bolt::ReadTx&, const Examination&)> inspect = {};
  // As for ChooseSnapshotSource.
  uint64_t previous_member = 0;
  std::set<uint64_t> failed_members = {};
};

struct Full {
  MemberState member;
  Examination examination;
  snapshot::Origin origin;
  std::vector<catalog::Member> members;  // as the snapshot records them
  vault::Sealed sealed;
  // Its revision was the newest at some moment in here.
  catalog::Seen seen;
  base::Duration received_in{0};
  bool yielded = false;  // it was read slowly for those who wrote meanwhile
};

// Removes the unencrypted snapshot that a killed process left in FullOptions::scratch_dir.
absl::Status RemoveLeftSnapshot(base::Files& files, const std::string& scratch_dir);

// Where `member.quorum` is OK, it holds every write acknowledged before the call.
// Errors: ChooseSnapshotSource's; the member's; DataLoss when what came is damaged;
// ResourceExhausted when the disk is full. Nothing is left behind then.
absl::StatusOr<Full> TakeFull(Cluster& cluster, base::Files& files, base::Clock& clock,
                              base::Random& random, const FullOptions& options);

}  // namespace capture
