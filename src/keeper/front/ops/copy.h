// `copy`: every object and log to every store, replacing damaged copies.
#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "repository/fetch.h"

namespace ops {

struct CopyRequest {
  bool check = false;  // read every copy back first
};
struct CopyResult {
  uint64_t copied = 0;
  uint64_t repaired = 0;  // of those copied: replaced a damaged or missing copy
  uint64_t bytes = 0;
  uint64_t log_objects = 0;
  std::vector<repository::BadCopy> failed;
  absl::Status outcome;  // kUnreachable unless `failed` is empty
};
absl::StatusOr<CopyResult> Copy(const Context& context, const CopyRequest& request);
nlohmann::json ToJson(const CopyResult& result);

// A list of {name, store, what}.
nlohmann::json ToJson(const std::vector<repository::BadCopy>& copies);

}  // namespace ops
