// Parts of a configuration that come from the command line. They pass the same checks as a file.
// Pure functions, thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"

namespace config {

// What an s3:// location has where no option says otherwise.
struct BucketDefaults {
  std::string endpoint;  // empty: AWS S3 in the region
  std::string region;    // empty: us-east-1
};

// The store named "store" at an absolute path or at s3://BUCKET[/PREFIX]. `options` are KEY=VALUE,
// with the keys of a store in the file. InvalidArgument says what is wrong.
absl::StatusOr<Store> StoreAt(std::string_view location, const std::vector<std::string>& options,
                              const BucketDefaults& defaults);

// The name of the store of the --store flag at this index: "store", "store-2", ...
std::string NumberedStoreName(size_t index);

struct ClusterFlags {
  std::string name;
  std::vector<std::string> endpoints;  // may be empty: the cluster is not contacted
  Tls tls;
  std::string user;  // with password_file
  std::string password_file;
  std::string policy;  // empty: the default
};
// A cluster that is kept in `store`, with the defaults for everything else.
absl::StatusOr<Cluster> ClusterOf(const ClusterFlags& flags, const Store& store);

// The file that `init` writes: short, with comments, and with the retention spelled out. Requires
// one cluster; `recipients` are the keepers' key and the recovery key.
std::string FirstConfigText(const Config& config);

}  // namespace config
