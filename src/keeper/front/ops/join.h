// How `init` hands a keeper's keys and settings to the further nodes of its cluster
// (docs/decisions/0030). Blocking; any thread.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "ops/first_config.h"
#include "ops/init.h"
#include "vault/join_token.h"

namespace ops {

// The keys in `join`, which is a token or the path of a join secret.
absl::StatusOr<vault::SharedKeys> KeysToJoin(repository::Environment env, const std::string& join,
                                             const FirstConfig& first);

// Returns the command that sets up a further node like this one, and saves it in `dir`. Where the
// nodes share no secret to seal a token with, it also writes the join secret there.
absl::StatusOr<JoinCommand> WriteJoinCommand(repository::Environment env,
                                             const InitRequest& request, const FirstConfig& first,
                                             const std::string& dir);

}  // namespace ops
