// The stores of a configuration, opened. setup.h has the functions that most callers want.
// Blocking; any thread.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "repository/setup.h"
#include "stores/s3_store.h"
#include "stores/store.h"
#include "vault/secret.h"

namespace repository {

absl::StatusOr<vault::Secret> ReadSecretOf(Environment env, const config::Secret& secret);

// The store as its `prune_credentials_file` reaches it, if it has one.
config::Store WithPruneCredentials(config::Store store);

// With retries, the bandwidth limit and sweeping. `apart`: paths that should be on another disk,
// the state directory first.
absl::StatusOr<std::shared_ptr<stores::Store>> OpenStore(Environment env,
                                                         const config::Store& store,
                                                         const std::vector<std::string>& apart);

// Without any of those. Requires a store of type s3.
absl::StatusOr<std::unique_ptr<stores::S3Store>> OpenBucket(Environment env,
                                                            const config::Store& store);

}  // namespace repository
