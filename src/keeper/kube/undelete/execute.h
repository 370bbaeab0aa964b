// Carries out a plan through the Kubernetes API. Blocking; uses threads of its own.
#pragma once

#include <cstddef>
#include <functional>
#include <string>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "undelete/api.h"
#include "undelete/plan.h"

namespace undelete {

// On an object that was created but still lacks owner references or its status. Its value is the
// UID of the deleted object.
inline constexpr const char* kPendingAnnotation = "engram-keeper/undelete-pending";

struct ExecuteOptions {
  bool dry_run = false;  // changes nothing, and reports what a real run would do
  bool replace = false;  // what a revert cannot change is deleted and created again
  bool unstick = false;  // what is terminating is let go, with its volumes retained
  base::Duration wait = std::chrono::minutes(5);       // for objects that are still terminating
  base::Duration retry_for = std::chrono::minutes(1);  // for webhooks that do not respond
  size_t threads = 16;
  std::function<void(const std::string&)> on_note;  // called one at a time; may be empty
};

// The object at `step`'s key as it is now; null if there is none.
absl::StatusOr<Json> LiveObject(Api& api, const Step& step);
// The UID of the namespace kube-system.
absl::StatusOr<std::string> ClusterUid(Api& api);

// Never overwrites or deletes an object unless the plan or the options say so. What fails is
// reported, and the rest goes on. Running it again, also after a kill, ends in the same state.
Report Execute(const Plan& plan, Api& api, const ExecuteOptions& options);

}  // namespace undelete
