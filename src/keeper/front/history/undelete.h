// undelete: puts deleted Kubernetes objects back through the API server.
#pragma once

#include <chrono>
#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "history/objects.h"
#include "undelete/plan.h"

namespace history {

// Times are typed as for FindPoint; empty: not given.
struct UndeleteRequest {
  ObjectQuery query;
  // The state to restore. If a named object did not exist then, its newest deletion before.
  std::string at;
  // What was deleted in this range, both ends included.
  std::string since;
  std::string until;
  std::string timeline;
  std::string release;                // only the objects of this Helm release
  std::vector<std::string> excluded;  // each TYPE or TYPE/NAME
  std::string into_namespace;
  bool revert = false;
  int64_t change = 0;  // not 0: only the change of this revision is reverted
  bool prune = false;
  bool replace = false;
  bool unstick = false;
  ObjectOptions options;

  std::string kubeconfig;  // empty: the plan is made from the backups alone
  std::string kube_context;
  bool apply = false;  // false: nothing is changed
  bool allow_other_cluster = false;
  base::Duration wait = std::chrono::minutes(5);       // for objects that are terminating
  base::Duration retry_for = std::chrono::minutes(1);  // while the API server is unavailable
};

struct UndeleteResult {
  struct Revision {
    int64_t revision = 0;
    catalog::Time time{0};
  };
  std::optional<Revision> deletion;  // where the deletion of a named object began
  // The state that is restored; for a range, each object's own state before its deletion.
  int64_t first_revision = 0;
  int64_t last_revision = 0;
  bool range = false;
  int64_t change = 0;  // as in the request

  std::string server;  // empty: the cluster was not looked at
  bool applied = false;
  undelete::Report report;
  absl::Status outcome;  // some objects were or would not be restored
};

// Fails with kUnsafe if the kubeconfig leads to another cluster, and with kGap if the backups do
// not have the deletion.
absl::StatusOr<UndeleteResult> Undelete(const Context& context, const Backups& backups,
                                        const UndeleteRequest& request);
// Described in docs/keeper/json.md.
nlohmann::json ToJson(const UndeleteResult& result);

}  // namespace history
