// What each keeper said of its cluster, and when, as the stores have it. A record for each minute
// would take half a million requests to read back, so a keeper merges equal verdicts into spans,
// and up to a week of spans into one diary. Every copy of a diary holds all of it so far, and only
// the newest matters. The kinds of risks are in the clear; their texts are encrypted.
// Format: docs/keeper/formats.md. Blocking; any thread.
#pragma once

#include <chrono>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/risk.h"
#include "repository/dated_records.h"

namespace repository {

inline constexpr std::string_view kVerdictsKind = "verdicts";
inline constexpr base::Duration kDiaryLastsMax = std::chrono::days(7);
// A copy is replaced for so long. Then the diary goes on under a new name.
inline constexpr base::Duration kDiaryCopyLastsMax = std::chrono::hours(12);

struct Cause {
  catalog::RiskKind kind = catalog::RiskKind::kDaemonProblem;
  std::string text;  // the last one; the kind's title if no identity opens it
};

// A time in which the kinds of risks stayed the same.
struct VerdictSpan {
  catalog::Time from{0}, to{0};
  std::optional<base::Duration> worst_rpo;  // none: unknown all that time
  std::vector<Cause> causes;                // none: protected
};

struct FailedDrill {
  catalog::Time began{0};
  base::Duration took{0};
};

struct Diary {
  std::string writer;
  std::string host;
  std::string timeline;  // empty: the keeper had not reached its cluster
  // The names of the cluster's members, where each keeper's host is named as its member is.
  std::set<std::string> members;
  std::vector<VerdictSpan> spans;     // in order; at least one
  std::optional<base::Duration> rpo;  // at its end
  bool stopped = false;               // the daemon ended in order
  // One that crashed has left no other record.
  std::vector<FailedDrill> failed_drills;
  std::set<std::string> records;  // first seen in the store of this copy; see named_records.h

  catalog::Time from() const { return spans.front().from; }
  catalog::Time to() const { return spans.back().to; }
};

absl::StatusOr<nlohmann::json> EncodeDiary(const Diary& diary, const vault::SealOptions& seal,
                                           base::Random& random);
// DataLoss unless `line` is one.
absl::StatusOr<Diary> DecodeDiary(std::string_view line, const ReaderKeys& keys);
// For a copy that is first written now. Below the folder.
std::string DiaryCopyName(const Diary& diary);

// A person said `at` that the keeper, last heard at `last`, is gone for good.
struct Retirement {
  catalog::Time at{0}, last{0};
};
absl::Status RecordRetirement(const Repository& backups, const std::string& writer,
                              catalog::Time last);

struct KeeperRecord {
  std::string writer;
  // By the names in the stores, also of what was not read.
  catalog::Time first_named{0}, last_named{0};
  std::vector<Diary> diaries;  // by their beginnings; empty: all that were wanted are damaged
  std::vector<Retirement> retirements;
};
struct KeeperRecords {
  std::vector<KeeperRecord> keepers;   // without those whose signer is not trusted
  std::vector<absl::Status> failures;  // for each diary that cannot be read
  std::vector<absl::Status> unlisted;  // as in Records
  std::set<std::string> records;       // of all copies of the diaries
};
// What says how each keeper is now.
KeeperRecords ReadLastVerdicts(const RecordSource& source, catalog::Time now);
// The diaries of a period, and each keeper's last one before it and first one after it.
KeeperRecords ReadVerdicts(const RecordSource& source, catalog::Time since, catalog::Time until);

}  // namespace repository
