// Makes an API server's encryption configuration read what an earlier one wrote. What it writes
// stays the same. Pure functions, thread-safe.
#pragma once

#include <string>

#include "absl/status/statusor.h"

namespace recover {

// These return `config` itself if nothing has to change, and InvalidArgument if a text is no such
// configuration or the API server would refuse the result.

// With each provider of `earlier` in the rules that now apply to its resources.
absl::StatusOr<std::string> WithProvidersOf(const std::string& config, const std::string& earlier);
// With `identity` wherever `earlier`, which may be empty, allowed values in plain text.
absl::StatusOr<std::string> WithPlainTextOf(const std::string& config, const std::string& earlier);
// With the secrets that `earlier` has for values with this prefix, in place of its own. Only this
// one changes how values are written.
absl::StatusOr<std::string> WithSecretsOf(const std::string& config, const std::string& earlier,
                                          const std::string& prefix);

// Whether `config` has every key and KMS provider of `other`, for whichever resources. True if
// either is no such configuration.
bool HasKeysOf(const std::string& config, const std::string& other);

}  // namespace recover
