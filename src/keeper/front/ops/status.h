// `status`: the verdict on a cluster, from its stores, the cluster itself and the daemon's files.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "agent/state_file.h"
#include "agent/verdict.h"
#include "changes/alarm.h"
#include "config/config.h"
#include "ops/backups.h"
#include "ops/context.h"

namespace ops {

struct StatusResult {
  std::string cluster;
  std::vector<std::string> store_names;
  agent::StoreSummary stores;
  agent::Verdict verdict;
  std::vector<std::string>
      remedies;  // a shell command for each risk; empty where only a person can act
  agent::Schedules schedules;
  base::Duration retention_every{0};  // 0: only `prune` deletes
  agent::RetentionRun retention;
  catalog::Time now{0};
  std::string restore_last_good;  // the shell command, if `stores.last_good` is set
  // "ENDPOINT: WHY" for each endpoint that cannot be backed up from. No risk while others can.
  std::vector<std::string> passed_over;

  struct MassDeletion {
    changes::MassDeletion alarm;
    std::vector<std::string> undo;  // shell commands
  };
  // Of the last day, oldest first. They are no risks: the backups have what was deleted.
  std::vector<MassDeletion> mass_deletions;
};

// Fails as OpenBackups does. An unreachable cluster is a risk, not an error.
absl::StatusOr<StatusResult> Status(const Context& context);
// Of backups that were opened with Purpose::kInspect, which began `read_in` ago.
StatusResult Status(const Context& context, const Backups& backups,
                    base::Duration read_in = base::Duration(0));
// The same with `stores`, the summary of `backups`. Making that reads the stores; this does not.
StatusResult Status(const Context& context, const Backups& backups, agent::StoreSummary stores,
                    base::Duration read_in);

nlohmann::json ToJson(const StatusResult& result);
// The entry of a cluster whose Status failed.
nlohmann::json UnknownStatusJson(const std::string& cluster, const std::string& why);

// What the daemon of this state directory last saved. Empty if it never ran or cannot be read.
agent::StateFile SavedState(repository::Environment env, const config::Config& config,
                            const config::Cluster& cluster);

}  // namespace ops
