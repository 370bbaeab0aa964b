// A kit in a safe grows old: clusters are added, and stores move. This makes a configuration of the
// kit and of what its own records in the stores say. Blocking; any thread.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/flags.h"
#include "config/kit.h"
#include "ops/context.h"
#include "ops/source.h"

namespace ops {

struct KitRequest {
  std::string path;                   // absolute
  std::vector<StoreLocation> stores;  // not empty: they replace the kit's, and nothing is followed
  std::vector<std::string> bucket_options;
  bool include_deleted = false;
  config::ClusterFlags access;  // for every cluster; its name is ignored
  // The cluster that the command is about, if it names one.
  std::string wanted;
  // The target of an unfinished move is left out if it cannot be read: that move may be given up.
  bool for_move = false;
};
// All its clusters. A kit may name the disks of lost nodes, so one store with backups is enough;
// the others stay in the configuration, and show as down or empty. A cluster without any is
// `unusable`. That is an error if it is the only one, or the wanted one.
absl::StatusOr<config::Config> ConfigOfKit(repository::Environment env, const KitRequest& request,
                                           Messages& messages);
// The same, where that is never an error.
absl::StatusOr<config::Config> ConfigOfKitAsItIs(repository::Environment env,
                                                 const KitRequest& request);

// For a context that was made from a kit: of clusters in its stores whose backups have this one's
// signers, as those of one configuration do.
void WarnOfClustersThatTheKitLacks(const Context& context);

// `given`, or if there is none `listed`, with the options of `listed` that `bucket_options` do not
// override.
std::vector<StoreLocation> StoresOfKit(const std::vector<StoreLocation>& listed,
                                       std::vector<StoreLocation> given,
                                       const std::vector<std::string>& bucket_options);
// A bucket with those of the options that tell how to get in, as opposed to where it is.
StoreLocation WithAccess(StoreLocation where, const std::vector<std::string>& bucket_options);

}  // namespace ops
