// What it takes to protect a cluster, as a function of what was found on its nodes: a node that has
// nothing gets the programs, the image, keys and a keeper; a keeper of an earlier release is
// brought up to this one; a protected cluster gets no step at all. Pure functions, thread-safe.
#pragma once

#include "absl/status/statusor.h"
#include "engine/plan.h"
#include "protect/request.h"

namespace protect {

inline constexpr char kJob[] = "protect";

// Whether the plan has to give the kit a signing key, and existing keepers its public key.
bool UpgradesKit(const engine::Survey& survey);
// Whether it has to make keys for some node.
bool IssuesKeys(const engine::Survey& survey);
// Whether it makes or opens the kit without an upgrade. A run that was cut off may have written a
// new copy of it, which the run that finishes must name.
bool OpensKit(const engine::Survey& survey, const Kit& kit);

// The steps refer to `kit`, which outlives them. Each error is one line:
//   InvalidArgument      the stores would not protect it
//   Unavailable          a member does not serve, or a node does not reach a store
//   PermissionDenied     the kit is not that of the keepers, or the nodes can get no credentials
//   AlreadyExists        the name, the store or the port is not this cluster's
//   FailedPrecondition   a node cannot be given what it needs
absl::StatusOr<engine::Plan> Decide(const engine::Survey& survey, const Request& request,
                                    const Findings& findings, const KitWork& kit);

}  // namespace protect
