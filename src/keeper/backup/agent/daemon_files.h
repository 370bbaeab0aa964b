// What the daemon leaves in a cluster's state directory for `status` and for its own next start.
// A file that is missing or damaged reads as empty. Blocking; any thread, one writer a file.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "agent/verdict.h"
#include "catalog/inventory.h"
#include "repository/setup.h"

namespace agent {

// A running daemon saves its problems at least so often; older ones are of one that was killed.
inline constexpr base::Duration kProblemsEvery = std::chrono::seconds(30);

absl::Status SaveProblems(repository::Environment env, const std::string& state_dir,
                          const std::string& cluster, const std::vector<std::string>& problems);
std::vector<std::string> LoadProblems(repository::Environment env, const std::string& state_dir,
                                      const std::string& cluster);

struct DrillRecord {
  std::optional<DrillResult> last;
  std::optional<catalog::Time> running_since;  // a drill that has no result yet
  int repetitions = 0;                         // how often the pause has grown
  SetUp tried;                                 // the set-up that the last drill was for
};
absl::Status SaveDrillRecord(repository::Environment env, const std::string& state_dir,
                             const std::string& cluster, const DrillRecord& record);
DrillRecord LoadDrillRecord(repository::Environment env, const std::string& state_dir,
                            const std::string& cluster);

// When the daemon last saw a passed drill for the set-up of that time. 0: never.
absl::Status SaveLastTested(repository::Environment env, const std::string& state_dir,
                            const std::string& cluster, catalog::Time at);
catalog::Time LoadLastTested(repository::Environment env, const std::string& state_dir,
                             const std::string& cluster);
// Creates that record, before the state file is first written. The state of a release without it
// counts as tested until now, so that an upgrade keeps its verdict while the first drill runs.
absl::Status BeginLastTested(repository::Environment env, const std::string& state_dir,
                             const std::string& cluster);

// How far the daemon has read back one store.
struct VerifyPass {
  // When the last complete pass ended; before that, when the schedule began.
  std::optional<catalog::Time> counted_from;
  std::optional<catalog::Time> began;  // the last pass
  std::optional<std::string> after;    // the last name that it read; none: it has ended
  bool incomplete = false;             // it could not read some object
};
using VerifyRecord = std::map<std::string, VerifyPass>;  // by store
absl::Status SaveVerifyRecord(repository::Environment env, const std::string& state_dir,
                              const std::string& cluster, const VerifyRecord& record);
VerifyRecord LoadVerifyRecord(repository::Environment env, const std::string& state_dir,
                              const std::string& cluster);

// Notes that `verify --all` has just read back these stores.
absl::Status SaveVerifiedByHand(repository::Environment env, const std::string& state_dir,
                                const std::string& cluster, const std::vector<std::string>& stores);

// From the two records above.
Schedules LoadSchedules(repository::Environment env, const std::string& state_dir,
                        const std::string& cluster);

// When the next pass of roll-ups is due.
absl::Status SaveRollUpsDue(repository::Environment env, const std::string& state_dir,
                            const std::string& cluster, catalog::Time due);
std::optional<catalog::Time> LoadRollUpsDue(repository::Environment env,
                                            const std::string& state_dir,
                                            const std::string& cluster);

}  // namespace agent
