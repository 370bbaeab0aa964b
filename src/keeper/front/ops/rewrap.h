// `keys rewrap`: after the recipients of a configuration were edited, lets the new ones open the
// older backups. It stores the keys of their files, passes no identity on, and changes no backup.
#pragma once

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "repository/fetch.h"

namespace ops {

struct RewrapRequest {
  bool execute = false;  // false: only plan
};
struct RewrapResult {
  struct Item {
    std::string name;
    uint64_t stored_bytes = 0;
    std::vector<std::string> recipients;
  };
  // What some configured recipient could not open, with the imports. Once executed, without
  // `failed`.
  std::vector<Item> objects;
  uint64_t bytes = 0;

  bool executed = false;
  std::vector<repository::BadCopy> failed;  // no identity here opens them, or none can be read
  absl::Status outcome;                     // an error unless that is empty
};
absl::StatusOr<RewrapResult> Rewrap(const Context& context, const RewrapRequest& request);
nlohmann::json ToJson(const RewrapResult& result);

}  // namespace ops
