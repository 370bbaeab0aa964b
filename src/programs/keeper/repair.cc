// repair: restores copies, logs, manifests and indexes from what is intact.
#include "ops/repair.h"

#include <fmt/format.h>

#include "base/status.h"
#include "commands.h"

namespace keeper {
namespace {

std::string RepairText(const ops::RepairResult& result) {
  const maintenance::Restored& restored = result.restored;
  std::string out;
  for (const repository::BadCopy& bad : restored.failed) {
    out +=
        fmt::format("FAILED     {} in store {}: {}\n", bad.name, bad.store, base::Message(bad.why));
  }
  for (const std::string& finding : result.log_findings)
    out += fmt::format("LOG        {}\n", finding);
  out += fmt::format("restored   {}, {}; {}; {}\n", Counted(restored.copied, "object"),
                     SizeText(restored.bytes),
                     Counted(restored.sidecars, "manifest or index", "manifests and indexes"),
                     Counted(restored.log_objects, "log object"));
  if (!result.checkpoint.empty()) out += fmt::format("checkpoint {}\n", result.checkpoint);
  return out;
}

int RunRepair(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const auto result = ops::Repair(session.context());
  if (!result.ok()) return Fail(result.status());
  Print(session, ops::ToJson(*result), [&] { return RepairText(*result); });
  return EndAndCopyAudit(session, Fail(result->outcome));
}

}  // namespace

Command RepairCommand() {
  return {.name = "repair",
          .usage = "[cluster]",
          .summary = "Read everything back, restore what is damaged, and rebuild the indexes",
          .run = RunRepair};
}

}  // namespace keeper
