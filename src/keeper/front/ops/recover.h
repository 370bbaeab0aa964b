// `recover`: looks at the hosts of a cluster, does the least that makes it whole, and checks it.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/backups.h"
#include "ops/context.h"
#include "ops/host_job.h"
#include "ops/point.h"
#include "recover/execute.h"
#include "recover/report.h"

namespace ops {

struct RecoverRequest {
  std::optional<PointRequest> point;  // not set: the newest data, if any has to be restored
  HostsRequest hosts;                 // only members are named
  std::string from = ".", image;      // see recover::Supplies
  recover::Judge judge;
  AskUnproven ask_unproven = {};  // empty: `latest` is refused instead
  bool check_only = false;
  bool rehearsal = false;  // on spare hosts, without keepers; nothing is written to the stores
};

struct RecoverResult {
  recover::Plan plan;
  std::optional<recover::Report> report;  // not set: nothing was done
  std::vector<std::string> new_signers;   // of the keepers, and not trusted by this command
  absl::Status outcome;  // kUnsafe if the plan was declined, kUnproven if a check failed
};

// Fails with kUnreachable for a host, with kUnsafe where going on could harm a live cluster or
// another recovery, and as FindPoint does. Unimplemented if it cannot stop and start the members.
absl::StatusOr<RecoverResult> Recover(const Context& context, const RecoverRequest& request);
nlohmann::json ToJson(const RecoverResult& result);

// The reports of recoveries and checks, newest first.
nlohmann::json RecoveryHistory(const Context& context, const Backups& backups);

}  // namespace ops
