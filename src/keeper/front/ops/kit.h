// Reads and writes the files of recovery kits (config/kit.h). Blocking; any thread.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/kit.h"
#include "ops/context.h"

namespace ops {

// Fails with kKey.
absl::StatusOr<config::Kit> ReadKit(base::Files& files, const std::string& path);

// Writes DIR/recovery-kit, and returns its path. Another kit may hold the only copy of a key, so
// it is never replaced: the name is then recovery-kit-2, and so on.
absl::StatusOr<std::string> WriteKit(repository::Environment env, const std::string& dir,
                                     const config::Kit& kit);

// Writes a kit with the stores and keys of `context` and with `new_signers`, beside the kit or the
// identity file that `context` has.
absl::StatusOr<std::string> RenewKit(const Context& context,
                                     const std::vector<std::string>& new_signers);

}  // namespace ops
