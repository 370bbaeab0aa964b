// `init`: keys, and a configuration file that has passed the checks.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "config/flags.h"
#include "ops/check.h"
#include "ops/first_start.h"
#include "ops/source.h"

namespace ops {

inline constexpr std::string_view kDefaultConfigDir = "/etc/engram-keeper";

struct InitRequest {
  std::string dir;
  std::string state_dir;  // empty: DIR/state, or /var/lib/engram-keeper for the default DIR
  StoreLocation store;
  config::ClusterFlags cluster;
  std::vector<std::string> trusted_signers;
  // The directory that contains a kubeadm host's /etc/kubernetes. Not set: "/", which is read only
  // if `cluster` has no endpoints, because they may be those of another cluster than this host's.
  std::optional<std::string> host_root;
};
struct InitResult {
  CheckResult checks;
  std::string config_path;
  FirstKeys keys;
  std::string store;     // its location, for people
  absl::Status outcome;  // kUnreachable if a check failed; the keys stay, the file is not written
};
// Fails with kUnsafe if the file exists.
absl::StatusOr<InitResult> Init(repository::Environment env, const InitRequest& request);
nlohmann::json ToJson(const InitResult& result);

}  // namespace ops
