// The live keys of a db that the keeper has built, in the model's terms.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "model_cluster.h"
#include "repository/setup.h"

namespace keeper_sim {

absl::StatusOr<Keys> KeysIn(repository::Environment env, const std::string& path);

}  // namespace keeper_sim
