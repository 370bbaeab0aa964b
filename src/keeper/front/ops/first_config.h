// What `init` makes of its request and of the host. Blocking; any thread.
#pragma once

#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "config/kubeadm.h"
#include "ops/init.h"

namespace ops {

struct FirstConfig {
  config::Config config;                      // without keys; `recipients` are those of the request
  std::string root;                           // before the host's paths: "" or a folder
  std::optional<config::ControlPlane> plane;  // on a kubeadm host
  std::string api_server_to_copy;             // to the drill's `kube_apiserver`; may be empty
};
// Writes nothing. `dir` is absolute.
absl::StatusOr<FirstConfig> MakeFirstConfig(repository::Environment env, const InitRequest& request,
                                            const std::string& dir);

// The absolute path of a program on PATH or beside this one; empty if there is none.
std::string FindProgram(const std::string& name);

}  // namespace ops
