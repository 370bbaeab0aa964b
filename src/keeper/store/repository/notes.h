// Facts that people state about backups, outside of a daemon. Blocking; any thread.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "ledger/load.h"
#include "ledger/log.h"
#include "ledger/repair.h"
#include "repository/setup.h"

namespace repository {

// Writes facts into this keeper's log of a timeline, which is begun where there is none, and brings
// it to the stores. OK once one store has it; the others get it with what follows. They are
// dated `not_before` at the earliest. `missed` gets the error of the first store that lacks them.
absl::Status NoteFacts(Environment env, const config::Config& config,
                       const config::Cluster& cluster,
                       const std::vector<ledger::ReadableStore>& stores,
                       const catalog::Timeline& timeline, const std::vector<ledger::Fact>& facts,
                       catalog::Time not_before = catalog::Time(0), absl::Status* missed = nullptr);
// The same for facts of several timelines.
absl::Status NoteAllFacts(Environment env, const config::Config& config,
                          const config::Cluster& cluster,
                          const std::vector<ledger::ReadableStore>& stores,
                          const std::map<catalog::Timeline, std::vector<ledger::Fact>>& facts);

// ledger::RepairLogs, with this state directory's logs where the host has a signing key.
absl::StatusOr<ledger::LogRepair> RepairLogs(Environment env, const config::Config& config,
                                             const std::vector<ledger::ReadableStore>& stores,
                                             const ledger::Catalog& known);

// The first record of a log. `follows`: the timeline that lived before, where one is known.
ledger::Fact OpeningOf(const config::Cluster& cluster, const catalog::Timeline& timeline,
                       const vault::SigningKey& key, const std::string& why,
                       const std::optional<catalog::Timeline>& follows = std::nullopt,
                       const catalog::Start& start = {});
// Where the logs of a state directory lie.
std::string LogsDir(const config::Config& config);

}  // namespace repository
