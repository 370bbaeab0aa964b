// Makes the db of one moment out of a full and segments, in a private file, and proves it before
// anything else is done with it. Blocking; one thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/status_mark.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "repository/fetch.h"
#include "restore/seams.h"
#include "snapshot/replay.h"

namespace restore {

struct Materials {
  catalog::Object base;                    // a full
  std::vector<catalog::Object> segments;   // in order; what they share is taken once
  Overlaps overlaps;                       // read only to compare two keepers' backups
  int64_t revision = 0;                    // the moment wanted
  int64_t lease_ttl_default_seconds = 60;  // of leases whose TTL could not be asked for
};

// With the default for leases.
Materials MaterialsOf(const catalog::Inventory& inventory, const catalog::RestorePoint& point);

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

struct BuiltDb {
  std::string path;
  // What it was made of: the materials, unless some of them could not be read.
  std::string base;
  size_t segments = 0;
  snapshot::Bounds bounds;  // bounds.revision is the moment wanted
  snapshot::ReplayStats replay;
  std::optional<HashProof> proof;  // nothing when the log states no HashKV of the base
  std::vector<std::string> notes;  // what the reader should know, a line each
  base::Duration fetch_time{0}, replay_time{0}, proof_time{0};
};

// Builds `path`. Where no store has an object of the materials intact, or two keepers' objects
// contradict each other, the same revision is built from others, if the fetcher's catalog has any;
// a note says so. Errors: Fetcher's; DataLoss, saying where, when materials do not fit together or
// the HashKV is not the one that was proven. The file is removed then.
absl::StatusOr<BuiltDb> BuildDb(base::Files& files, base::Clock& clock,
                                repository::Fetcher& fetcher, const Materials& materials,
                                const std::string& path, const BuildObserver& observer);

}  // namespace restore
