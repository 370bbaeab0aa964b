// accept: declares that a break in history, or a loss of keys, was intended.
#include <fmt/format.h>

#include "commands.h"
#include "ops/command_target.h"
#include "ops/decide.h"
#include "text/escape.h"

namespace keeper {
namespace {

std::string AcceptText(const Session& session, const ops::AcceptResult& result) {
  if (result.accepted.empty()) return "no snapshot is suspect: nothing to accept\n";
  std::string out;
  bool all_trusted = true;
  for (const ops::AcceptResult::Snapshot& snapshot : result.accepted) {
    out += fmt::format("{:10} revision {}: {}\n", snapshot.trusted ? "accepted" : "set aside",
                       snapshot.revision, text::Escape(snapshot.why));
    all_trusted = all_trusted && snapshot.trusted;
  }
  if (!all_trusted) {
    return out +
           "The alarm has ended, and retention resumes. Snapshots that were set aside may hold a "
           "wrong value: replace the member that is wrong, then run `" +
           ops::ConfiguredCommand(session.context(), "backup") + "`.\n";
  }
  return out +
         "`latest` now means the cluster as it is, and retention resumes. Earlier backups will "
         "expire; `keep` pins one.\n";
}

int RunAccept(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const auto result = ops::Accept(session.context());
  if (!result.ok()) return Fail(result.status());
  return Print(session, ops::ToJson(*result), [&] { return AcceptText(session, *result); });
}

}  // namespace

Command AcceptCommand() {
  return {.name = "accept",
          .usage = "[cluster]",
          .summary = "Accept a break in history or a loss of keys as intended",
          .run = RunAccept};
}

}  // namespace keeper
