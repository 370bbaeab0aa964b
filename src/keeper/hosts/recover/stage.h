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
  // As in Journal.
  std::string source, lost;
  int64_t revisions_lost = 0;
  bool data_unused = false;

  int64_t highest_revision = 0;  // of the old cluster, by the stores and by its members
  bool has_every_write = false;  // the logs that were read meet every quorum of the old voters
};

// For Action::kRestore the old members are stopped, and the newest of their data and the stores'
// is taken.
absl::StatusOr<Staged> Stage(const Fleet& fleet, const Observations& seen,
                             const StoreReader& stores, const Judge& judge, const Plan& plan,
                             const Progress& progress);

}  // namespace recover
