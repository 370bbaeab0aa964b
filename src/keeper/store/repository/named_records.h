// No log lists the results of drills, the recovery reports or the copies of audit logs, and nothing
// follows the newest of them. So a daemon names in its diary (verdicts.h) those that it sees in a
// store, and a reader can tell when one is gone. It names the diaries too: a keeper that is silent
// is known only by its own.
// Blocking; any thread.
#pragma once

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "repository/dated_records.h"

namespace repository {

inline constexpr std::string_view kNamedFolders[] = {ledger::kDrillsFolderEnding, "=recoveries/",
                                                     ledger::kAuditFolderEnding,
                                                     ledger::kVerdictsFolderEnding};

// The newest records in one of those folders, of an audit log only its last copy. Each name begins
// with `folder`. That of a diary ends before the part that differs between its copies.
absl::StatusOr<std::set<std::string>> ListNewestRecords(const Repository& backups,
                                                        stores::Store& store,
                                                        std::string_view folder);

// Adds such a name. A copy of an audit log takes the place of the earlier ones.
void AddRecordName(const std::string& name, std::set<std::string>* names);

// The whole names of the `named` records that no store has, that have not expired by `now`, and
// that may tell of the time from `since` to `until`.
std::vector<std::string> MissingRecords(const RecordSource& source,
                                        const std::set<std::string>& named, catalog::Time since,
                                        catalog::Time until, catalog::Time now);

}  // namespace repository
