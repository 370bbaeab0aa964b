// `bundle check` and `bundle extract`: the control-plane files that are not in etcd. `bundle take`
// is in backup.h.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>

#include "absl/status/statusor.h"
#include "bundle/check.h"
#include "bundle/extract.h"
#include "catalog/inventory.h"
#include "ops/context.h"

namespace ops {

struct CheckBundleResult {
  bundle::Report report;
  absl::Status outcome;  // kDamaged if a check failed
};
// Checks the files as they are on this host now.
absl::StatusOr<CheckBundleResult> CheckBundle(const Context& context);
nlohmann::json ToJson(const bundle::Report& report);
// "ok", "warning" or "FAILED".
const char* LevelName(bundle::Finding::Level level);

struct ExtractBundleRequest {
  std::string name;  // empty: this host's newest
  bundle::ExtractOptions options;
};
struct ExtractBundleResult {
  catalog::Object object;
  bundle::Extracted files;
};
// Fails with kGap if there is no such bundle, and with kUnsafe if a file differs or it is unclear
// which bundle is this host's.
absl::StatusOr<ExtractBundleResult> ExtractBundle(const Context& context,
                                                  const ExtractBundleRequest& request);
nlohmann::json ToJson(const ExtractBundleResult& result);

}  // namespace ops
