// Puts one store in the place of another in the text of a keeper.yaml. Pure, thread-safe.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>

#include "absl/status/statusor.h"
#include "config/config.h"

namespace provision {

// The entry of `store`, which is one of `config`. That was parsed from `text`.
absl::StatusOr<nlohmann::json> EntryOfStore(const std::string& text, const config::Config& config,
                                            const config::Store& store);

// `entry` takes the place and the name of `old`. If `only_for` names a cluster, the others keep
// `old`.
absl::StatusOr<std::string> WithStoreReplaced(const std::string& text, const config::Config& config,
                                              const config::Store& old, nlohmann::json entry,
                                              const std::string& only_for);

}  // namespace provision
