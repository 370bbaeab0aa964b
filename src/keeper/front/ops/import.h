// `import`: snapshots that etcdctl or k3s made, into the stores.
#pragma once

#include <chrono>
#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "ops/backups.h"
#include "ops/context.h"

namespace ops {

struct ImportRequest {
  std::vector<std::string> paths;
  base::Duration timeout = std::chrono::minutes(10);  // for the stores, per file
};
struct ImportResult {
  struct File {
    std::string path;
    catalog::Object object;
    bool is_new = true;  // false: every store had it
  };
  std::string cluster;                 // the name under which imports are read
  std::vector<File> imported;          // oldest first
  std::vector<absl::Status> failures;  // one for each file that was tried and not imported
};
// An invalid file does not hold up the others; a failing store or key ends the import.
absl::StatusOr<ImportResult> Import(const Context& context, const ImportRequest& request);
nlohmann::json ToJson(const ImportResult& result);

// When imports are restored: the revision to stay above because of their cluster's own backups,
// of which it warns. 0 for any other cluster, and if there are none.
absl::StatusOr<int64_t> SafeRevisionAboveOwnBackups(const Context& context, const Backups& backups);

}  // namespace ops
