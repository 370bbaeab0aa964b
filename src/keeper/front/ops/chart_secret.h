// `chart secret`: the pods of a Helm release cannot be reached over ssh, and the kit must not go
// into their cluster. So their configuration and keys are made where the kit is, and travel in one
// Secret. Each call endorses a further signing key and revokes none, so pods that have an earlier
// Secret go on.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "ops/rotation.h"
#include "ops/source.h"

namespace ops {

struct ChartSecretRequest {
  std::string kit;  // need not exist
  std::string cluster;
  std::vector<StoreLocation> stores;  // empty: the kit's, with `bucket_options`
  std::vector<std::string> bucket_options;
  std::string policy;  // may be empty
  std::string secret;  // its name
  std::optional<Renewal> renewal;
};

// The manifest, as YAML. A note names a kit that must be stored.
absl::StatusOr<std::string> ChartSecret(repository::Environment env,
                                        const ChartSecretRequest& request, Messages& messages);

}  // namespace ops
