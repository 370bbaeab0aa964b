// `list`, `describe` and `windows`: what the catalog holds. The overloads for Backups expect
// Purpose::kInspect.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "catalog/windows.h"
#include "ops/backups.h"
#include "ops/context.h"

namespace ops {

struct ListRequest {
  bool all = false;  // also segments, roll-ups and pruned objects
};
struct ListResult {
  // In the catalog's order. `suspect` is also set on a snapshot that follows a suspect one.
  std::vector<catalog::Object> objects;
};
absl::StatusOr<ListResult> List(const Context& context, const ListRequest& request);
ListResult List(const Backups& backups, const ListRequest& request);
nlohmann::json ToJson(const ListResult& result);

// `name` as FindObject takes it.
absl::StatusOr<catalog::Object> Describe(const Context& context, const std::string& name);
nlohmann::json ToJson(const catalog::Object& o);

struct WindowsResult {
  std::vector<catalog::TimelineWindows> timelines;  // oldest first
};
absl::StatusOr<WindowsResult> Windows(const Context& context);
WindowsResult Windows(const Backups& backups);
nlohmann::json ToJson(const WindowsResult& result);

}  // namespace ops
