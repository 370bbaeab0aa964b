// A bundle has a host's files, but neither its programs nor its images, and an image that came from
// an archive is in no registry. This finds what the hosts of a plan lack, and plans to bring it
// from the operator's machine. Blocking; one thread.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "engine/fleet.h"
#include "recover/plan.h"

namespace recover {

struct Supplies {
  std::string from = ".";  // the folder with a release's files
  std::string image;       // an archive, or a name in a registry; empty: none
  std::string version;     // of the programs to bring
};

// Puts its steps first in the plan, and changes no host. FailedPrecondition if a member could not
// start. What only a keeper would lack is a warning: the cluster comes first.
absl::Status PlanSupply(const engine::Fleet& fleet, const Supplies& supplies, Plan* plan);

}  // namespace recover
