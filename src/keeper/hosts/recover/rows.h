// Whether a survivor's db file holds what the backups hold. Blocking; thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "snapshot/replay.h"

namespace recover {

struct Rows {
  struct Row {
    int64_t revision = 0;
    uint32_t crc = 0;   // of the stored value; of the key, if it is a deletion
    uint16_t sub = 0;   // the low bits of its place in the revision
    bool live = false;  // it is its key's value at the db's revision
  };
  snapshot::Bounds bounds;
  std::vector<Row> rows;  // by revision and checksum
};
absl::StatusOr<Rows> ReadRows(base::Files& files, base::Clock& clock, const std::string& path);

// A revision at which the two differ by more than their compactions explain. Requires that `later`
// has reached the revision of `earlier`. If `later` was `restored` since, that may have been a
// rollback, which brought back rows that `earlier` has compacted.
std::optional<int64_t> FindDifference(const Rows& earlier, const Rows& later, bool restored);

}  // namespace recover
