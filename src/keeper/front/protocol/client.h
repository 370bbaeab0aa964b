// Only one process at a time may write a cluster's spool and logs. While that is the daemon, other
// commands have it take their snapshots and bundles. Blocking.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "agent/results.h"
#include "repository/setup.h"

namespace protocol {

struct Caller {
  repository::Environment env;
  std::string state_dir;
  std::string cluster;
  std::function<void(const std::string&)> note;  // told why the wait is long
};

// Tries to make this process the owner of the cluster's state. False: another process is.
using TryToOwn = absl::FunctionRef<absl::StatusOr<bool>()>;

// Both return nothing as soon as `try_to_own` succeeds, as it does when a daemon or another command
// ends. Until then they ask the daemon for a snapshot or bundle that begins after this call, and
// return once it is in the spool. Errors are the daemon's, or Unavailable after `timeout`.
absl::StatusOr<std::optional<agent::BackupResult>> OwnOrRequestSnapshot(const Caller& caller,
                                                                        TryToOwn try_to_own,
                                                                        base::Duration timeout);
absl::StatusOr<std::optional<agent::BundleResult>> OwnOrRequestBundle(const Caller& caller,
                                                                      TryToOwn try_to_own,
                                                                      base::Duration timeout);

// Whether a daemon of this state directory accepts connections.
bool DaemonListens(const std::string& state_dir);

}  // namespace protocol
