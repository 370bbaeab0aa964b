// bcrypt, compatible with the hashes that etcd stores. A hash takes about 60 ms at the default
// cost, so these functions run on a CryptoPool only. Thread-safe.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace auth {

inline constexpr int kBcryptCostMin = 4;
inline constexpr int kBcryptCostMax = 31;
// bcrypt ignores what follows.
inline constexpr size_t kPasswordBytesMax = 72;

// Whether HashPassword takes it. Cheap; any thread.
absl::Status ValidatePassword(std::string_view password);
// "$2a$<cost>$<salt><digest>", with a random salt.
absl::StatusOr<std::string> HashPassword(std::string_view password, int cost);
// False also if `hash` is no bcrypt hash.
bool PasswordMatches(std::string_view password, std::string_view hash);

}  // namespace auth
