// retire: stops expecting a keeper whose node is gone.
#include "ops/retire.h"

#include <fmt/format.h>

#include "commands.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kRetireFlags[] = {
    {.name = "keeper", .help = "its host or id (default: the only one that is silent or stopped)"},
};

std::string RetiredText(const ops::RetireResult& result) {
  std::string out = result.retired.empty() ? "No keeper is silent or stopped.\n" : "";
  for (const agent::KeeperState& keeper : result.retired) {
    out += fmt::format(
        "Retired the keeper on {}, last heard {}. Its backups stay, and it counts again if it "
        "starts.\n",
        text::Escape(keeper.Name()), TimeText(keeper.at));
  }
  return out;
}

int RunRetire(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const auto result = ops::Retire(session.context(), session.flags().String("keeper"));
  if (!result.ok()) return Fail(result.status());
  Print(session, ops::ToJson(*result), [&] { return RetiredText(*result); });
  return EndAndCopyAudit(session, kOk);
}

}  // namespace

Command RetireCommand() {
  return {.name = "retire",
          .usage = "[cluster] [--keeper HOST]",
          .summary = "Stop expecting a keeper whose node is gone",
          .flags = kRetireFlags,
          .run = RunRetire};
}

}  // namespace keeper
