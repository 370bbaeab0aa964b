// A node's keeper has neither the operator's shell nor the operator's home, so it must be given
// what it needs to reach a store, and no more: one access key, not a file of many profiles. Each
// file that goes onto a node has a phrase by which the plan names it. Blocking; any thread.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "config/kit.h"
#include "engine/files.h"
#include "engine/survey.h"
#include "repository/setup.h"

namespace provision {

struct StoreFile {
  std::string what;  // "this machine's access key AKIA..."
  engine::Put put;
};

struct StoreAccess {
  std::vector<config::StoreLocation> stores;  // as a node names them
  std::vector<StoreFile> files;
};

// The access key with which this machine reaches a bucket, as the lines of a profile.
// PermissionDenied if it has none, or only a temporary one.
absl::StatusOr<StoreFile> AccessKeyOfThisMachine(repository::Environment env,
                                                 const config::Store& store);

// The access with which this machine reaches `stores`, in files whose paths begin with `prefix`,
// such as "/etc/engram-keeper/s3". A store with a role gets no key. PermissionDenied if there are
// no credentials, or only temporary ones.
absl::StatusOr<StoreAccess> AccessOfThisMachine(repository::Environment env,
                                                const std::vector<config::Store>& stores,
                                                const std::string& prefix);

// The access of a node's keeper; nothing if it lacks one of `stores`, or if its credentials are
// neither a file nor a role. Pure.
std::optional<StoreAccess> AccessOfKeeper(const engine::Node& node,
                                          const std::vector<config::Store>& stores);

// The store of `config` that is at the same place; null if there is none. Pure.
const config::Store* FindSameStore(const config::Config& config, const config::Store& store);

}  // namespace provision
