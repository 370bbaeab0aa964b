// What fills the store, by key prefix, in bounded memory. A plain value; not thread-safe.
//
// Rows form three levels: a prefix ("/app/jobs/"), its first segment ("/app/"), and the root ("").
// A record counts in the deepest row that existed when it was written. When the table is full,
// the rows that are neither large nor busy are folded into their parents. The totals stay exact;
// a row that was folded and comes back is a lower bound.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "mvcc/revision.h"

namespace mvcc {

inline constexpr std::string_view kKubernetesPrefix = "/registry/";
inline constexpr size_t kPrefixBytesMax = 256;

// Returns the first two directories of `key`, or its resource under Kubernetes, with the closing
// slash. The last segment of a key is never part of it, nor one that ends beyond kPrefixBytesMax.
std::string_view PrefixOf(std::string_view key);
// Returns the prefix one level up; the root for itself.
std::string_view ParentPrefix(std::string_view prefix);

// About what the db file needs for a record beyond its key and value.
inline constexpr int64_t kStoredRecordOverheadBytes = 48;

// Bytes are those of keys and values.
struct UsageCounts {
  int64_t keys = 0;
  int64_t live_bytes = 0;
  int64_t history_versions = 0;  // overwritten and deleted versions, and tombstones
  int64_t history_bytes = 0;
  int64_t uncompacted_writes = 0;  // puts and deletes after the last finished compaction
  int64_t writes = 0;              // since the store was loaded
  int64_t written_bytes = 0;
  int64_t growth_bytes = 0;  // of live_bytes, over its lowest value since ResetGrowth

  // What the history takes in the db file.
  int64_t stored_history_bytes() const {
    return history_bytes + history_versions * kStoredRecordOverheadBytes;
  }
  UsageCounts& operator+=(const UsageCounts& other);
  friend bool operator==(const UsageCounts&, const UsageCounts&) = default;
};

struct PrefixUsage {
  std::string prefix;
  UsageCounts counts;
};

class UsageTable {
 public:
  static constexpr size_t kRowsMax = 1024;

  // Counts a new record. Requires ascending revisions.
  void Add(std::string_view key, Revision revision, const UsageCounts& counts);
  // Changes the counts of the record that was added at `revision`.
  void Change(std::string_view key, Revision revision, const UsageCounts& difference);
  void ResetGrowth();

  // Returns the name of the deepest row that covers `key`, as a view of `key`.
  std::string_view RowOf(std::string_view key) const;
  // Sorted by prefix. Rows without any record are left out.
  std::vector<PrefixUsage> Rows() const;
  bool folded() const { return folded_; }
  size_t size() const { return rows_.size(); }

 private:
  struct Row {
    Revision since;
    UsageCounts counts = {};
    int64_t recent_bytes = 0;  // added since the last Fold
    bool kept = false;         // during Fold
  };
  using Map = std::map<std::string, Row, std::less<>>;

  Row& MakeRow(std::string_view prefix, Revision since);
  void Fold();

  Map rows_ = {{"", Row{}}};  // the parent of each row is there too
  bool folded_ = false;
};

}  // namespace mvcc
