#include "ops/copy.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>
#include <string>
#include <utility>

#include "base/status.h"
#include "maintenance/scratch.h"
#include "ops/backups.h"
#include "repository/heal.h"
#include "repository/notes.h"

namespace ops {

absl::StatusOr<CopyResult> Copy(const Context& context, const CopyRequest& request) {
  const repository::Environment& env = context.env;
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context, Purpose::kCopy));
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(env, context.config.state_dir));
  ASSIGN_OR_RETURN(repository::HealResult objects,
                   repository::Heal(env.files, env.clock, backups.inventory(), backups.readable(),
                                    request.check, folder->path()));
  // A store is of no use without the logs, whoever wrote them.
  ASSIGN_OR_RETURN(
      const ledger::LogRepair logs,
      repository::RepairLogs(env, context.config, backups.readable(), backups.catalog()));
  RETURN_IF_ERROR(repository::NoteAllFacts(env, context.config, context.cluster, backups.readable(),
                                           objects.facts));

  CopyResult result{.copied = objects.copied,
                    .repaired = objects.healed,
                    .bytes = objects.bytes,
                    .log_objects = logs.written,
                    .failed = std::move(objects.failed)};
  for (const ledger::LogRepair::Failure& failure : logs.failed) {
    result.failed.push_back({failure.name, failure.store, failure.why});
  }
  const std::string everything = context.cluster.name + "/";
  for (const repository::OpenedStore& store : backups.stores()) {
    if (store.store == nullptr) result.failed.push_back({everything, store.name, store.status});
  }
  for (const auto& [store, why] : backups.catalog().unreadable)
    result.failed.push_back({everything, store, why});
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
