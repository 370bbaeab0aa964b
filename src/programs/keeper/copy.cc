// copy: every object to every store, replacing damaged copies.
#include "ops/copy.h"

#include <fmt/format.h>

#include "base/status.h"
#include "commands.h"
#include "ops/setup_records.h"

namespace keeper {
namespace {

constexpr FlagSpec kCopyFlags[] = {
    {.name = "check",
     .type = FlagType::kBool,
     .help = "read every copy back, to find damaged ones"},
};

std::string CopyText(const ops::CopyResult& result) {
  std::string out;
  for (const repository::BadCopy& bad : result.failed) {
    out +=
        fmt::format("FAILED     {} to store {}: {}\n", bad.name, bad.store, base::Message(bad.why));
  }
  return out + fmt::format("copied     {}, {}; {} replaced; {}\n", Counted(result.copied, "object"),
                           SizeText(result.bytes),
                           Counted(result.repaired, "damaged copy", "damaged copies"),
                           Counted(result.log_objects, "log object"));
}

int RunCopy(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const auto result = ops::Copy(session.context(), {.check = session.flags().Bool("check")});
  if (!result.ok()) return Fail(result.status());
  ops::RecordSetup(session.context());
  Print(session, ops::ToJson(*result), [&] { return CopyText(*result); });
  return Fail(result->outcome);
}

}  // namespace

Command CopyCommand() {
  return {.name = "copy",
          .usage = "[cluster]",
          .summary = "Copy every object to every store, and replace damaged copies",
          .flags = kCopyFlags,
          .run = RunCopy};
}

}  // namespace keeper
