// A job that changes keepers may say "protected" only if the daemons say so themselves, with the
// new files. These steps restart a daemon and wait for its own verdict. The functions that return
// steps are pure, and AskKeeper blocks; all are thread-safe.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "engine/fleet.h"
#include "engine/plan.h"
#include "engine/survey.h"
#include "provision/daemon_files.h"
#include "provision/facts.h"

namespace provision {

// Those of a keeper that `init` is about to set up.
inline constexpr char kDefaultListen[] = "127.0.0.1:9380";
inline constexpr char kDefaultStateDir[] = "/var/lib/engram-keeper";

// "engram-keeper VERB CLUSTER" with the host's --config. It runs as root, after HostFunctions().
std::string KeeperCommand(const engine::Setup& setup, std::string_view verb,
                          const std::string& cluster);

// What a daemon says of one cluster, by its metrics.
struct KeeperState {
  bool backs_up = false;      // whatever its drills say
  bool drill_failed = false;  // the last one of any keeper
  bool tested = false;        // a drill has passed with the present set-up
  bool is_protected = false;
};
KeeperState KeeperStateOf(std::string_view metrics, const std::string& cluster);
// Unavailable if it does not respond. A node without a configuration has the default address.
absl::StatusOr<KeeperState> AskKeeper(const engine::Fleet& fleet, const engine::Node& node,
                                      const std::string& cluster);

// Until it backs up the cluster, for at most the fleet's timeout.
absl::Status AwaitBackingUp(const engine::Fleet& fleet, const engine::Node& node,
                            const std::string& cluster);

// Stops the daemon of a pod or unit until StartKeeper. If the job is cut off before that, the host
// starts it again by itself.
engine::Task PauseKeeper(const engine::Node& node);

// Ends the daemon that runs, if any, and has the kubelet or systemd start one.
engine::Task StartKeeper(const engine::Node& node);

// Writes `puts`, which may be empty, restarts the daemon, and waits until it backs up the cluster.
// With one node to a step, the others keep backing it up. `keep_old` is that of engine::Write.
engine::Step RestartKeeper(const engine::Node& node, const std::string& cluster,
                           std::vector<engine::Put> puts, bool keep_old = true);

enum class Drill {
  kAny,    // one that has passed with the present set-up; the daemons run it
  kFresh,  // one of a new snapshot, which the step runs on a node
};
// Ends well only when every daemon backs up the cluster, and it is protected with a passed drill.
engine::Step AwaitProtected(std::span<const engine::Node> nodes, const std::string& cluster,
                            Drill drill);

}  // namespace provision
