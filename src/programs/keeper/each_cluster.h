// A check that covers one cluster of three and says "ok" misleads. So commands that only read or
// check run for every cluster, unless one is named. Main thread only.
#pragma once

#include <functional>
#include <nlohmann/json.hpp>
#include <string>

#include "absl/status/statusor.h"
#include "commands.h"

namespace keeper {

struct Shown {
  nlohmann::json json;
  std::string table;
  absl::Status outcome;
};

// Calls `run` with each cluster as the session's, and prints the results. Those of several clusters
// get headings, or form one JSON object by their names. Returns the first exit status that is not
// 0.
int RunForEachCluster(const Invocation& invocation,
                      const std::function<absl::StatusOr<Shown>(const Session&)>& run);

}  // namespace keeper
