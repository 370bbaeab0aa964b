// What `init` does with recovery kits: it continues one, or makes the first. The danger is an
// identity that was replaced, in an old kit or a saved command. Blocking; any thread.
#pragma once

#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "config/kit.h"
#include "ops/init.h"

namespace ops {

// Sets `kit_signer` from the request. If that has a kit, adds its identities that are still in use
// to the request's recipients, and refuses stores that the backups have left.
absl::Status ContinueKit(repository::Environment env, config::Config* config, InitRequest* request);

// kKey unless the newest backup is encrypted to a recovery identity of the configuration.
absl::Status CheckNoneReplaced(repository::Environment env, const config::Config& config);

// The kit to write, if any. `config` has the keys, and gets the `kit_signer` of a new kit.
absl::StatusOr<std::optional<config::Kit>> MakeFirstKit(repository::Environment env,
                                                        const InitRequest& request,
                                                        const std::string& dir,
                                                        const FirstKeys& keys,
                                                        config::Config* config);

// If the kit can sign, endorses the keeper, and makes its identity the cluster's.
absl::Status EnrolFirstKeeper(repository::Environment env, const config::Config& config,
                              const InitRequest& request, const std::string& kit_path,
                              CheckResult& checks);

}  // namespace ops
