// `keys generate` and `keys list`.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "ops/context.h"

namespace ops {

// Each writes a new key file and returns its public key. An existing file is never replaced.
absl::StatusOr<std::string> GenerateIdentity(repository::Environment env, const std::string& path);
absl::StatusOr<std::string> GenerateSigningKey(repository::Environment env,
                                               const std::string& path);

// Public keys only.
struct KeysResult {
  std::vector<std::string> recipients;
  std::vector<std::string> identities;  // the recipient of each identity on this host
  std::vector<std::string> trusted_signers;
};
absl::StatusOr<KeysResult> ListKeys(repository::Environment env, const config::Config& config);
nlohmann::json ToJson(const KeysResult& result);

}  // namespace ops
