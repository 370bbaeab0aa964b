// accept: declares that a break in history, or a loss of keys, was intended.
#include <fmt/format.h>

#include "commands.h"
#include "ops/decide.h"
#include "text/escape.h"

namespace keeper {
namespace {

std::string AcceptText(const ops::AcceptResult& result) {
  if (result.accepted.empty()) return "no snapshot is suspect: nothing to accept\n";
  std::string out;
  for (const ops::AcceptResult::Snapshot& snapshot : result.accepted) {
    out +=
        fmt::format("accepted   revision {}: {}\n", snapshot.revision, text::Escape(snapshot.why));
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
  return Print(session, ops::ToJson(*result), [&] { return AcceptText(*result); });
}

}  // namespace

Command AcceptCommand() {
  return {.name = "accept",
          .usage = "[cluster]",
          .summary = "Accept a break in history or a loss of keys as intended",
          .run = RunAccept};
}

}  // namespace keeper
