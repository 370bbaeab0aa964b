#include "ops/copy.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <string>
#include <utility>

#include "base/status.h"
#include "maintenance/repair.h"
#include "maintenance/scratch.h"
#include "ops/backups.h"

namespace ops {

absl::StatusOr<CopyResult> Copy(const Context& context, const CopyRequest& request) {
  ASSIGN_OR_RETURN(Backups backups, OpenBackups(context, Purpose::kCopy));
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));
  ASSIGN_OR_RETURN(maintenance::Restored restored,
                   maintenance::RestoreCopies(backups, request.check, folder->path()));
  CopyResult result{.copied = restored.copied,
                    .repaired = restored.replaced,
                    .bytes = restored.bytes,
                    .log_objects = restored.log_objects,
                    .failed = std::move(restored.failed)};
  if (!result.failed.empty()) {
    result.outcome = Failure(kUnreachable, fmt::format("not everything was copied to store {}",
                                                       result.failed.front().store));
  }
  return result;
}

nlohmann::json ToJson(const CopyResult& result) {
  return {{"copied", result.copied},
          {"healed", result.repaired},
          {"bytes", result.bytes},
          {"log_objects", result.log_objects},
          {"failed", ToJson(result.failed)}};
}

nlohmann::json ToJson(const std::vector<repository::BadCopy>& copies) {
  nlohmann::json out = nlohmann::json::array();
  for (const repository::BadCopy& bad : copies) {
    out.push_back(
        {{"name", bad.name}, {"store", bad.store}, {"what", std::string(base::Message(bad.why))}});
  }
  return out;
}

}  // namespace ops
