// What fills a db file, by key prefix. Functions of a read transaction; any thread. Values are
// measured where they lie in the mapping and never copied: memory grows with the number of keys.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace bolt {
class ReadTx;
}

namespace snapshot {

class PageReleaser;

// Which keys are counted, and under which name.
struct Grouping {
  std::string prefix;           // other keys are left out
  size_t depth = 2;             // path segments after `prefix` that name a group; at least 1
  std::string separator = "/";  // not empty

  bool Covers(std::string_view key) const { return key.starts_with(prefix); }
  // The start of `key`, which is covered, up to and including the separator that ends the last of
  // the `depth` segments; the whole key if it is shorter. Empty segments do not count.
  std::string_view GroupOf(std::string_view key) const;
};

// Bytes are those of keys and values, without the overhead of the db file.
struct Usage {
  uint64_t keys = 0;  // that exist at the newest revision
  uint64_t bytes = 0;
  // Overwritten and deleted versions, and tombstones: what a compaction would remove.
  uint64_t history_versions = 0;
  uint64_t history_bytes = 0;
  uint64_t writes = 0;  // puts and deletes after the compact revision

  Usage& operator+=(const Usage& other);
  friend bool operator==(const Usage&, const Usage&) = default;
};

struct UsageReport {
  int64_t revision = 1;
  int64_t compact_revision = 0;  // 0: never compacted
  uint64_t db_bytes = 0;
  std::map<std::string, Usage, std::less<>> groups;
};

// DataLoss for a malformed record.
absl::StatusOr<UsageReport> MeasureUsage(const bolt::ReadTx& tx, const Grouping& grouping,
                                         PageReleaser& releaser);

}  // namespace snapshot
