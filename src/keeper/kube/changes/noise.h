// Tells what people do to a Kubernetes cluster from what it does by itself all day. Pure functions,
// thread-safe.
#pragma once

#include <cstddef>
#include <optional>
#include <string_view>

#include "kube/names.h"

namespace changes {

enum class Churn {
  kNone,
  kHeartbeat,   // events, leases and the API server's own keys
  kControlled,  // pods, endpoints and the like: controllers create and delete most of them
};

struct Subject {
  std::optional<kube::ObjectKey> object;  // none for heartbeats and for keys of other programs
  Churn churn = Churn::kNone;
};
Subject SubjectOf(std::string_view key);

// What folding needs of one version of an object, at a fraction of the cost of decoding it.
struct Traits {
  size_t content = 0;        // hash of all but the status and the server's bookkeeping
  bool terminating = false;  // it has a deletionTimestamp
  bool standalone = false;   // it is known to have no controlling owner
};
// `plain` may be anything: of what is no object, all bytes are content.
Traits TraitsOf(const kube::ObjectKey& object, std::string_view plain);

}  // namespace changes
