// For a key of Kubernetes' encryption at rest whose secret was replaced under the same name.
// Thread-safe.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "recover/plan.h"

namespace recover {

// Gives each API server the secret that `files` have for values with this prefix, in place of its
// own. Beside it would not do: with aescbc, a wrong secret seems to fit one value in 256.
absl::Status UseSecretsOf(const FileSet& files, const std::string& prefix, Plan* plan);

}  // namespace recover
