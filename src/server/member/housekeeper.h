// Preallocates the next WAL segment and removes the files that no start needs any more. Runs on its
// own executor, so that the raft loop does not wait for the file system.
#pragma once

#include "base/executor.h"
#include "member/options.h"
#include "member/status.h"
#include "wal/log.h"

namespace member {

class Housekeeper {
 public:
  // Runs at once and then periodically. The references outlive the executor's last task.
  Housekeeper(const MemberOptions& options, wal::Log& log, const MemberStatus& status,
              base::Executor& executor);

  // Runs once more, soon, but leaves the .snap files. Any thread.
  void Wake();

 private:
  void RunPeriodically();
  void Run(bool periodic);

  const MemberOptions& options_;
  wal::Log& log_;
  const MemberStatus& status_;
  base::Executor& executor_;
};

}  // namespace member
