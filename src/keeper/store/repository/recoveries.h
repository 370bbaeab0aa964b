// The reports of `recover`, signed, in a cluster's stores. They lie beside the cluster's folder,
// where earlier releases do not look. Format: docs/keeper/formats.md. Blocking; any thread.
#pragma once

#include <cstddef>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "repository/repository.h"

namespace repository {

// Of the record that a run of `recover` leaves before it changes a host: it may never get to its
// report. All runs of one recovery, and its report, have the same `began`.
inline constexpr std::string_view kRecoveryBegunEnding = "-begun.json";

// Signs the report, and stores it in every store that takes it. OK if one did. Repeating it with
// the same name replaces the report. `name` sorts by time and ends with ".json".
absl::Status RecordRecovery(const Repository& backups, const std::string& name,
                            const nlohmann::json& report);

// Where a `recover` without a signing key leaves reports for the daemon of this state directory.
std::string RecoveryInbox(const std::string& state_dir, const std::string& cluster);
// Records them, and removes those that a store has.
absl::Status RecordInbox(const Repository& backups);

struct Recoveries {
  std::vector<nlohmann::json> reports;  // newest first
  std::vector<absl::Status> failures;   // for each store or report that cannot be read or trusted
};
// The newest `count` of an opened repository.
Recoveries ReadRecoveries(const Repository& backups, size_t count);

}  // namespace repository
