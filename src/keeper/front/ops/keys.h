// `keys generate`, `keys list` and `keys rewrap`.
#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/config.h"
#include "maintenance/rewrap.h"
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

struct RewrapRequest {
  bool execute = false;  // false: only plan
  OnProgress on_progress;
};
struct RewrapResult {
  struct Item {
    std::string name;
    uint64_t stored_bytes = 0;
    std::vector<std::string> recipients;  // of an object
    size_t segments = 0;                  // of a roll-up
  };
  // The plan: what is encrypted for other keys than the configured recipients.
  std::vector<Item> objects, roll_ups;
  uint64_t bytes = 0;

  std::optional<maintenance::RewrapResult> done;  // if executed
  absl::Status outcome;                           // not OK if an object could not be rewrapped
};
absl::StatusOr<RewrapResult> Rewrap(const Context& context, const RewrapRequest& request);
nlohmann::json ToJson(const RewrapResult& result);

}  // namespace ops
