// Whoever has the kit can read every Secret from any machine, which has no audit log that anybody
// would look at. So each such command keeps a log of its own, and stores it, signed by the kit.
// Blocking; one thread.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "config/kit.h"
#include "maintenance/scratch.h"
#include "ops/context.h"

namespace ops {

class KitAudit {
 public:
  // For these clusters of `config`, whose kit can sign.
  static absl::StatusOr<std::unique_ptr<KitAudit>> Open(repository::Environment env,
                                                        const config::Config& config,
                                                        const std::vector<std::string>& clusters);

  // For repository::Audit.
  const config::Config& log() const { return log_; }
  // Brings that log to the stores. It fails if a cluster has none that takes it, and does not try
  // those stores again.
  absl::Status Store();
  // From now on also to this one, for the clusters that it has.
  absl::Status StoreAlsoIn(const config::StoreLocation& where);

 private:
  KitAudit(repository::Environment env, config::Config config)
      : env_(env), log_(std::move(config)) {}

  const repository::Environment env_;
  config::Config log_;
  std::unique_ptr<maintenance::ScratchFolder> folder_;
  std::vector<config::Cluster> clusters_;  // with the stores that have not failed
};

}  // namespace ops
