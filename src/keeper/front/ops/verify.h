// `verify`: whether the logs are intact, and the stores hold what the logs record.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "repository/fetch.h"

namespace ops {

struct VerifyRequest {
  int64_t percent = 0;       // of the objects to read back, 0 to 100
  bool deep = false;         // also decrypt and decompress them
  bool acknowledge = false;  // repair the logs, then accept what is lost for good
  OnProgress on_progress;
};
struct VerifyResult {
  size_t logs = 0;
  uint64_t copies = 0;
  uint64_t read_back = 0;
  uint64_t bytes_read = 0;
  std::vector<repository::BadCopy> bad;  // damaged, missing or unreadable, and not acknowledged
  std::vector<std::string> log_findings;
  std::vector<std::string> unrecorded;             // objects that no log records
  std::vector<std::string> empty;                  // a line for each store that holds no backup
  std::map<std::string, std::string> unreachable;  // why, by store
  std::vector<std::string> acknowledged;
  absl::Status outcome;  // kKey, else kDamaged, else kUnreachable
};
// Records new and repaired damage in the log, if this host may.
absl::StatusOr<VerifyResult> Verify(const Context& context, const VerifyRequest& request);
nlohmann::json ToJson(const VerifyResult& result);

// Whether the copy's store did not respond, so that nothing is known about the copy.
bool WasNotRead(const repository::BadCopy& copy);

}  // namespace ops
