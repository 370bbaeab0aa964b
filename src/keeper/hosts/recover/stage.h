// Chooses the data of a new cluster, and brings each host its restored member. Nothing that a
// server uses is changed. Internal to this folder; blocking, one thread.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "recover/execute.h"
#include "restore/restore.h"

namespace recover {

struct Staged {
  restore::NewClusterIds ids;
  int64_t revision = 0;
  catalog::Time seen{0};
  std::string source, lost;  // as in Journal
};

// For Action::kRestore the old members are stopped, and the newest of their data and the stores'
// is taken.
absl::StatusOr<Staged> Stage(const Fleet& fleet, const Observations& seen,
                             const StoreReader& stores, const Plan& plan, const Progress& progress);

}  // namespace recover
