// What every operation on hosts needs around the engine: a scratch folder, the members'
// credentials, a name for the lock, and exit statuses.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "engine/run.h"
#include "ops/context.h"

namespace ops {

// What the flags of every job say.
struct HostsRequest {
  std::vector<std::string> hosts;            // --host DESTINATION
  std::map<std::string, std::string> named;  // --host NAME=DESTINATION
  std::set<std::string> gone;
  std::string ssh = engine::kDefaultSsh;
  base::Duration timeout = engine::FleetOptions().timeout;  // of each wait
  engine::Operator person;
};

struct JobResult {
  engine::Outcome run;
  absl::Status outcome;  // kUnsafe if it was declined, kUsage if only by hand, else of the step
};

JobResult ResultOfRun(engine::Outcome run);

// Adds the request's hosts to `job.where`. Errors are kUnreachable for a host, and kUnsafe for a
// lock, another cluster or a full disk; those from Failure() keep their exit status.
//
// For a cluster without backups. The members are asked with each host's own certificates.
absl::StatusOr<JobResult> RunJob(repository::Environment env, const HostsRequest& request,
                                 engine::Job job);
// Also adds the members and cluster ids of the backups, so that --host is optional, and asks the
// members as the context's user.
absl::StatusOr<JobResult> RunJob(const Context& context, const HostsRequest& request,
                                 engine::Job job);

// For an operation that has its own way through the engine's parts. The hosts are locked unless
// the request only prints.
absl::StatusOr<engine::FleetOptions> FleetOptionsOf(const Context& context,
                                                    const HostsRequest& request,
                                                    const std::string& job,
                                                    const std::string& scratch_dir);
// Gives an error of the engine its exit status.
absl::Status HostFailure(const absl::Status& status);

}  // namespace ops
