// An index of one timeline's archive: changes per minute, and which segments hold which keys. It is
// built on first use and kept in a Cache, two files for each hour. One thread.
//
// Each segment's part of a file is tagged with the segment's digest, so the index is never stale:
// after roll-ups, retention or a rewrap, only the segments that are new to it are read.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "changes/archive.h"
#include "changes/cache.h"

namespace changes {

struct MinuteCounts {
  uint64_t changes = 0;    // all puts and deletes
  uint64_t deletions = 0;  // of these, the deletes that are no routine churn
  friend bool operator==(const MinuteCounts&, const MinuteCounts&) = default;
};
using Minutes = std::map<int64_t, MinuteCounts>;  // by minutes since 1970

// What the index knows of one piece of the archive; also a file's unit.
struct PieceSummary {
  uint64_t tag = 0;
  Minutes minutes;
  std::string key_hashes;  // 4 bytes each, ascending
};
std::string EncodeSummaries(std::span<const PieceSummary> summaries);
// Nothing if the bytes are malformed.
std::optional<std::vector<PieceSummary>> DecodeSummaries(std::string_view bytes);

struct Activity {
  Minutes minutes;
  size_t hours_pending = 0;  // not indexed yet, and missing from `minutes`
};

// Returns whether to go on.
using OnRange = absl::FunctionRef<absl::StatusOr<bool>(const catalog::Range&)>;

class Index {
 public:
  // `pieces` are ArchivedPieces; what they point to and `cache` outlive the index.
  Index(const std::vector<catalog::Piece>& pieces, FetchSegment fetch, const Cache& cache);

  // Indexes what is missing, the newest hours first, for as long as `may_go_on` says so.
  absl::StatusOr<Activity> CountPerMinute(absl::FunctionRef<bool()> may_go_on);
  // Calls `each` with the revisions of every piece that may have an event of `keys`, the newest
  // first. Indexes what is missing, as far back as it goes.
  absl::Status ForEachRangeWith(const std::vector<std::string>& keys, OnRange each);

  // The first error that was worked around: a damaged segment, which is not counted and may hold
  // any key, or a cache that cannot be written.
  const absl::Status& warning() const { return warning_; }

 private:
  using Hour = std::vector<catalog::Piece>;

  // One for each piece; the tag of a damaged one is 0.
  absl::StatusOr<std::vector<PieceSummary>> Summarize(const Hour& hour, bool store_counts);
  void RemoveUnusedFiles();

  std::vector<Hour> hours_;
  const FetchSegment fetch_;
  const Cache& cache_;
  absl::Status warning_;
};

}  // namespace changes
