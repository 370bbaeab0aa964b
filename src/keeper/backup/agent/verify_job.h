// Reads back all that the stores keep, in rotation and at a bounded rate, and repairs a damaged
// copy from another store (docs/decisions/0031). Each store has its own pass, which survives a
// restart. One thread.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "agent/context.h"
#include "agent/daemon_files.h"
#include "agent/monitor.h"
#include "config/config.h"
#include "ledger/load.h"
#include "maintenance/news.h"
#include "repository/repository.h"

namespace agent {

class VerifyJob {
 public:
  // Requires a cluster with a verify schedule.
  VerifyJob(const Context& context, Monitor& monitor);

  base::Duration Step();

 private:
  bool IsDue(const std::string& store);
  absl::Status RepairRecordedDamage();
  absl::Status Advance();
  // Continues a pass for some minutes. Returns whether it has reached the end.
  absl::StatusOr<bool> ReadBack(repository::Repository& repository,
                                const ledger::ReadableStore& store, VerifyPass* pass);
  absl::Status RepairLedger(const config::Cluster& cluster);
  void Save();

  const Context& context_;
  Monitor& monitor_;
  const config::Config throttled_;  // the context's, with `verify.bandwidth` for every store
  VerifyRecord record_;
  maintenance::News news_;
  // By the steady clock.
  base::Duration repair_at_{0};
  struct Repetition {
    base::Duration pause{0};
    base::Duration at{0};
  };
  std::map<std::string, Repetition> repetitions_;  // of an incomplete pass, by store
};

}  // namespace agent
