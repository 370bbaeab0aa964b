// A configuration made from a store's location alone, for hosts that have no configuration file.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "config/flags.h"
#include "config/kit.h"
#include "ops/context.h"
#include "repository/setup.h"

namespace ops {

// For a command without a configuration. It is the same directory each time, so that a command
// removes what a killed one left decrypted.
absl::StatusOr<std::string> TemporaryStateDir(base::Files& files);

using config::StoreLocation;
// With absolute paths in the options that name files.
StoreLocation WithAbsoluteFiles(StoreLocation where);
// Makes paths absolute, and takes endpoint and region from the settings of the AWS tools.
absl::StatusOr<config::Store> ParseStore(repository::Environment env, const StoreLocation& where);

// Public signing keys as typed, in the form of `trusted_signers`.
absl::StatusOr<std::vector<std::string>> ParseSigners(const std::vector<std::string>& typed);

struct StoreConfigRequest {
  StoreLocation store;
  bool include_deleted = false;
  config::ClusterFlags access;  // for every cluster found; its name is ignored
};
// One cluster for each that the store holds (kGap if there is none), and a private temporary state
// directory.
absl::StatusOr<config::Config> ConfigOfStore(repository::Environment env,
                                             const StoreConfigRequest& request);

// Adds a store under the next free name, unless `config` has it. Returns its name there.
std::string AddStore(config::Store store, config::Config* config);

// If `name` is that of a configured cluster's imports, adds them as a cluster of their own.
void AddImportsNamed(const std::string& name, config::Config* config);

}  // namespace ops
