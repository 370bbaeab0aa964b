// accept: a person says that a break in history, or a loss of keys, was intended.
#include <fmt/format.h>

#include "catalog/breaks.h"
#include "commands.h"
#include "repository/notes.h"
#include "text/escape.h"

namespace keeper {
namespace {

int RunAccept(const Invocation& invocation) {
  Session session;
  Known known;
  const int opened = OpenKnown(invocation, &session, &known);
  if (opened != kOk) return opened;
  const std::optional<catalog::Alarm> alarm = catalog::FindAlarm(known.catalog.inventory);
  nlohmann::json accepted = nlohmann::json::array();
  if (!alarm.has_value()) {
    return Print(session, accepted, [] { return "no snapshot is suspect: nothing to accept\n"; });
  }
  if (alarm->suspects.empty()) {
    return Fail(kUnproven, fmt::format("{}: run `engram-keeper backup {}` first", alarm->why,
                                       session.cluster->name));
  }

  std::vector<ledger::Fact> facts;
  std::string lines;
  for (const catalog::Object* snapshot : alarm->suspects) {
    facts.emplace_back(ledger::Suspected{.name = snapshot->name, .why = ""});
    if (snapshot->note.empty()) {
      facts.emplace_back(
          ledger::Annotated{.name = snapshot->name, .note = "accepted: " + snapshot->suspect});
    }
    accepted.push_back({{"name", snapshot->name}, {"why", snapshot->suspect}});
    lines += fmt::format("accepted   revision {}: {}\n", snapshot->last_revision,
                         text::Escape(snapshot->suspect));
  }
  const absl::Status noted =
      repository::NoteFacts(session.env, session.config, *session.cluster, known.readable,
                            alarm->suspects.front()->timeline, facts);
  if (!noted.ok()) return Fail(noted);
  return Print(session, accepted, [&] {
    return lines +
           "`latest` is now the cluster as it is, and retention goes on. Earlier backups will age "
           "out; `keep` pins one.\n";
  });
}

}  // namespace

Command AcceptCommand() {
  return {.name = "accept",
          .usage = "[cluster]",
          .summary = "Accept a break in history or a loss of keys as intended",
          .run = RunAccept};
}

}  // namespace keeper
