// `protect`: joins the plan of protect/plan.h to the operator's machine, which has the kit, the
// release's files and the stores' credentials. The kit's private keys never leave this process.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "ops/host_job.h"
#include "ops/source.h"

namespace ops {

struct ProtectRequest {
  HostsRequest hosts;
  std::string cluster;
  std::vector<StoreLocation> stores;  // a folder is the nodes'; files in options are this machine's
  std::string kit;                    // need not exist
  std::string policy, listen;         // may be empty
  std::string from;                   // the folder with the release's files
  std::string image;                  // in a registry; may be empty
};

struct ProtectResult {
  JobResult job;
  size_t keepers = 0;
  std::string kit_path;  // the one to keep, which may be a new copy
};

// An error means that nothing was changed.
absl::StatusOr<ProtectResult> Protect(repository::Environment env, const ProtectRequest& request,
                                      Messages& messages);

}  // namespace ops
