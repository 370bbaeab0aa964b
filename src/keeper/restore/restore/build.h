// Makes the db of one moment out of a full and segments, in a private file, and proves it before
// anything else is done with it. Blocking; one thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/status_mark.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "repository/fetch.h"
#include "snapshot/replay.h"

namespace restore {

struct Materials {
  catalog::Object base;                    // a full
  std::vector<catalog::Object> segments;   // in order; what they share is taken once
  int64_t revision = 0;                    // the moment wanted
  int64_t lease_ttl_default_seconds = 60;  // of leases whose TTL could not be asked for
  catalog::Expected expected;
  uint64_t rights = 0;  // as in catalog::RestorePoint
  // By name, the last revision taken of segments that go on with another history.
  std::map<std::string, int64_t> cut_at;
  std::vector<catalog::Object> joins;  // what the db is compared with if it has no digest: joins.h
};

// With the default for leases.
Materials MaterialsOf(const catalog::Inventory& inventory, const catalog::RestorePoint& point);
// Whether users or roles changed between the snapshot and the point.
bool RightsChanged(const Materials& materials);

// A HashKV that the file was found to have, as the log said it must.
struct HashProof {
  int64_t revision = 0;
  int64_t compact_revision = 0;
  uint32_t hash = 0;
};

// An error that is about the proof, not about the bytes.
inline constexpr base::StatusMark kUnproven{"engram-keeper/unproven"};

struct BuildObserver {
  // Bytes fetched so far and in all, of everything.
  std::function<void(uint64_t done, uint64_t total)> fetched = {};
  std::function<void(uint64_t rows)> replayed = {};
};

// A digest that the file was found to have, as a run or a snapshot recorded it.
struct StateProof {
  int64_t revision = 0;  // the one wanted; else the snapshot's own
  uint64_t state = 0;
};

struct BuiltDb {
  std::string path;
  // What it was made of: the materials, unless some of them could not be read.
  std::string base;
  size_t segments = 0;
  snapshot::Bounds bounds;  // bounds.revision is the moment wanted
  snapshot::ReplayStats replay;
  std::optional<HashProof> proof;         // nothing when the log states no HashKV of the base
  std::optional<StateProof> state_proof;  // nothing with backups of store formats 1 and 2
  bool unproven = false;                  // it was made by BuildUnproven
  bool rights_changed = false;            // users or roles did, between the snapshot and the moment
  std::string storage_version;            // "3.7.0"; empty before 3.6
  std::vector<std::string> notes;         // what the reader should know, a line each
  base::Duration fetch_time{0}, replay_time{0}, proof_time{0};

  // Whether the state of the moment itself was checked, and not only a snapshot before it.
  bool IsExact() const;
  // What was checked: "matches at rev 45 (digest 3fa9c1d2e5b60718)".
  std::string ProofText() const;
};

// A db whose digest is the recorded one, wherever the backups record digests.
class VerifiedDb : public BuiltDb {
  explicit VerifiedDb(BuiltDb built) : BuiltDb(std::move(built)) {}
  friend absl::StatusOr<VerifiedDb> BuildDb(base::Files& files, base::Clock& clock,
                                            repository::Fetcher& fetcher,
                                            const Materials& materials, const std::string& path,
                                            const BuildObserver& observer);
};

// Builds `path`, and ends by computing its digest. Where that is not the recorded one, or no store
// has an object of the materials intact, the same state is built from others, if the fetcher's
// catalog has any; a note says so. Errors: Fetcher's; DataLoss, saying where, when materials do not
// fit together; marked kUnproven when the digest or the HashKV differs, or a run recorded no
// digest. The file is removed then. It is not synced.
absl::StatusOr<VerifiedDb> BuildDb(base::Files& files, base::Clock& clock,
                                   repository::Fetcher& fetcher, const Materials& materials,
                                   const std::string& path, const BuildObserver& observer);

// For --unproven: as BuildDb, but where only the digest stands in the way, the db is built without
// that check.
absl::StatusOr<BuiltDb> BuildUnproven(base::Files& files, base::Clock& clock,
                                      repository::Fetcher& fetcher, const Materials& materials,
                                      const std::string& path, const BuildObserver& observer);

// Computes the digest of the newest state in a db file, which is that of `revision`.
absl::StatusOr<uint64_t> StateOfDb(base::Files& files, base::Clock& clock, const std::string& path,
                                   int64_t revision);

// Fails, marked kUnproven, unless a cluster may be started on the db without asking anybody.
absl::Status CheckFitToServe(const BuiltDb& built);

}  // namespace restore
