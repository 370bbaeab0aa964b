#include "ops/copy.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>

#include "base/status.h"
#include "imports/import.h"
#include "maintenance/repair.h"
#include "maintenance/scratch.h"
#include "ops/backups.h"

namespace ops {

namespace {

absl::Status CopyCluster(const Context& context, const CopyRequest& request, CopyResult* result) {
  ASSIGN_OR_RETURN(Backups backups, OpenBackups(context, Purpose::kCopy));
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));
  ASSIGN_OR_RETURN(const maintenance::Restored restored,
                   maintenance::RestoreCopies(backups, request.check, folder->path()));
  result->copied += restored.copied;
  result->repaired += restored.replaced;
  result->bytes += restored.bytes;
  result->log_objects += restored.log_objects;
  result->failed.insert(result->failed.end(), restored.failed.begin(), restored.failed.end());

  config::Cluster imports = context.cluster;
  imports.name = imports::ImportedName(imports.name);
  const auto has_imports = [&](const ledger::ReadableStore& store) {
    const auto any =
        store.store->List({.prefix = imports.name + "/", .limit = 1}, backups.Deadlines()());
    return any.ok() && !any->empty();  // `failed` has a store that cannot be listed
  };
  if (std::ranges::none_of(backups.readable(), has_imports)) return absl::OkStatus();
  return CopyCluster({.env = context.env,
                      .config = context.config,
                      .cluster = imports,
                      .messages = context.messages,
                      .source_flags = context.source_flags,
                      .cancelled = context.cancelled},
                     request, result);
}

}  // namespace

absl::StatusOr<CopyResult> Copy(const Context& context, const CopyRequest& request) {
  CopyResult result;
  RETURN_IF_ERROR(CopyCluster(context, request, &result));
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
