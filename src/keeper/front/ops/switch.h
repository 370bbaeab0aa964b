// `switch`: moves a cluster's members to Engram, to another release of it, or back to etcd.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "ops/host_job.h"

namespace ops {

struct SwitchRequest {
  std::string to;     // "engram", "etcd", or a release such as "0.4.1"
  std::string from;   // the folder with the release's files
  std::string image;  // a name in a registry, or the path of an archive that ends in .tar
  HostsRequest hosts;
};
struct SwitchResult {
  JobResult job;
  std::string server;  // "Engram 0.4.1", "etcd 3.6.5"; empty if the steps are only by hand
};
absl::StatusOr<SwitchResult> Switch(const Context& context, const SwitchRequest& request);

}  // namespace ops
