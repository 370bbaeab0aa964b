// Where a member's work runs. Everything else in this layer is single-threaded code behind one of
// these executors, so the simulator gets the production schedule by replacing only this.
#pragma once

#include <memory>

#include "base/clock.h"
#include "base/executor.h"
#include "mvcc/backend.h"

namespace member {

// Serves one member, once. Thread-safe, except Start and Stop.
class Runtime {
 public:
  virtual ~Runtime() = default;

  // The raft loop and the controllers. Waits for no file.
  virtual base::Executor& raft() = 0;
  // Writes and syncs the WAL.
  virtual base::Executor& wal() = 0;
  // The apply loop. May wait for the db, and for long requests.
  virtual base::Executor& apply() = 0;
  // Preallocates and removes files, writes .snap files, and reads old entries from the WAL.
  virtual base::Executor& housekeeping() = 0;
  // Retries of calls to peers. Never waits, so a slow disk does not delay a lease renewal.
  virtual base::Executor& retries() = 0;
  // For mvcc::StoreOptions.
  virtual int load_threads() const = 0;

  // Begins to run tasks, and the commits of `backend`, which the caller stops after Stop().
  virtual void Start(mvcc::Backend& backend) = 0;
  // Runs the tasks that apply() has queued, drops all others, and waits for those that are running.
  // Idempotent.
  virtual void Stop() = 0;
};

// The runtime of a server: a thread for each executor. `clock` outlives it.
std::unique_ptr<Runtime> NewThreadRuntime(const base::Clock& clock);

}  // namespace member
