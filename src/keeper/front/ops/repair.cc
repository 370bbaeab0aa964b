#include "ops/repair.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/status.h"
#include "ledger/copies.h"
#include "ledger/findings.h"
#include "maintenance/scratch.h"
#include "ops/backups.h"
#include "ops/command_target.h"
#include "ops/copy.h"

namespace ops {
namespace {

absl::Status OutcomeOfRepair(const Context& context, const RepairResult& result) {
  const std::vector<repository::BadCopy>& failed = result.restored.failed;
  const auto lost = [](const repository::BadCopy& copy) { return ledger::IsDamage(copy.why); };
  if (!result.log_findings.empty() || std::ranges::any_of(failed, lost)) {
    return Failure(kDamaged, fmt::format("some damage has no intact copy to be repaired from: `{}` "
                                         "accepts it, and deletion resumes",
                                         ConfiguredCommand(context, "verify --all --acknowledge")));
  }
  if (failed.empty()) return absl::OkStatus();
  return Failure(absl::IsPermissionDenied(failed.front().why) ? kKey : kUnreachable,
                 fmt::format("not everything was repaired in store {}", failed.front().store));
}

}  // namespace

absl::StatusOr<RepairResult> Repair(const Context& context) {
  RETURN_IF_ERROR(WithExit(kKey, repository::LoadWriterKeys(context.env, context.config).status()));
  // What it would write would be signed with a trusted key.
  if (context.trust_any_signer) {
    return Failure(kUsage,
                   "`repair` does not take --trust-any-signer: add the keys that you trust to "
                   "trusted_signers");
  }
  ASSIGN_OR_RETURN(Backups backups, OpenBackups(context, Purpose::kCopy));
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));
  RepairResult result;
  ASSIGN_OR_RETURN(result.restored,
                   maintenance::RestoreCopies(backups, /*check=*/true, folder->path()));
  std::erase_if(result.restored.failed, [&](const repository::BadCopy& copy) {
    const auto loss = ledger::Finding::LostCopy(copy.store, copy.name);
    return ledger::IsDamage(copy.why) && ledger::IsAcknowledged(backups.catalog(), loss);
  });
  result.log_findings = ledger::TextsOf(backups.catalog().findings);
  result.outcome = OutcomeOfRepair(context, result);
  if (!result.outcome.ok()) return result;
  if (backups.inventory().objects.empty()) {
    return Failure(kDamaged, fmt::format("no store holds a backup of cluster {}: check the "
                                         "stores' paths and the cluster's name",
                                         context.cluster.name));
  }

  const absl::StatusOr<std::string> checkpoint = maintenance::CheckpointNow(backups);
  if (absl::IsPermissionDenied(checkpoint.status())) {
    context.messages.Warn(
        fmt::format("the logs are not shortened: {}", base::Message(checkpoint.status())));
  } else {
    result.outcome = checkpoint.status();
  }
  result.checkpoint = checkpoint.value_or("");
  return result;
}

nlohmann::json ToJson(const RepairResult& result) {
  const maintenance::Restored& restored = result.restored;
  return {{"ok", result.outcome.ok()},           {"copied", restored.copied},
          {"healed", restored.replaced},         {"bytes", restored.bytes},
          {"log_objects", restored.log_objects}, {"manifests", restored.sidecars},
          {"checkpoint", result.checkpoint},     {"failed", ToJson(restored.failed)},
          {"log_findings", result.log_findings}};
}

}  // namespace ops
