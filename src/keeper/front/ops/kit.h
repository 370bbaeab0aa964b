// Reads and writes the files of recovery kits (config/kit.h). Blocking; any thread.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/kit.h"
#include "ops/context.h"
#include "ops/source.h"

namespace ops {

// Fails with kKey.
absl::StatusOr<config::Kit> ReadKit(base::Files& files, const std::string& path);

// Writes DIR/recovery-kit, and returns its path. Another kit may hold the only copy of a key, so
// it is never replaced: the name is then recovery-kit-2, and so on.
absl::StatusOr<std::string> WriteKit(repository::Environment env, const std::string& dir,
                                     const config::Kit& kit);

// Where a new kit goes that is made from the one at `path`, which may be a pipe.
std::string FolderOfKit(const std::string& path);

// For keepers whose keys no kit has endorsed. Writes a kit with the stores and keys of `context`
// and with `new_signers`, beside the kit or the identity file that `context` has.
absl::StatusOr<std::string> RenewKit(const Context& context,
                                     const std::vector<std::string>& new_signers);

// Adds it if the kit lacks it.
config::KitCluster& ClusterOfKit(const std::string& name, config::Kit* kit);
std::vector<StoreLocation> PortableStores(const config::Config& config,
                                          const config::Cluster& cluster);
// Those that `stores` lacks.
void AddLocations(const std::vector<StoreLocation>& more, std::vector<StoreLocation>* stores);

// The kit with which a job goes on.
struct OpenedKit {
  std::string path;
  bool must_be_saved = false;  // `path` is not the file that the operator has stored
  config::Config config;       // all its clusters

  // Requires that it has the cluster. It outlives the context.
  Context ContextOf(repository::Environment env, const std::string& cluster,
                    Messages& messages) const;
};
// `config` with the keys of that kit.
OpenedKit OpenedAs(const std::string& path, const config::Kit& kit, config::Config config);
// Empty unless it must be saved.
std::string SaveKitText(const OpenedKit& kit);

// Makes the kit at `path` if there is none, else adds the cluster to it. That gives a copy beside
// it only if the kit could not find the cluster by itself. It makes a store's folder, and the
// cluster's identity. `stand_in` is a folder that is used in the place of each folder among
// `stores`, for those that only the nodes reach.
//
// kUnsafe: keepers of another kit use the name. kKey: the kit cannot sign, or was replaced.
absl::StatusOr<OpenedKit> AddClusterToKit(repository::Environment env, const std::string& path,
                                          const std::string& cluster,
                                          const std::vector<StoreLocation>& stores,
                                          Messages& messages, const std::string& stand_in = "");
// Its checks, and those of IssueKeys for each of `new_hosts`; writes nothing.
absl::Status CheckClusterFitsKit(repository::Environment env, const std::string& path,
                                 const std::string& cluster,
                                 const std::vector<StoreLocation>& stores, Messages& messages,
                                 const std::string& stand_in = "",
                                 const std::vector<std::string>& new_hosts = {});

}  // namespace ops
