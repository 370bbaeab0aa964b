// copy: brings what one store has and another lacks to that other, and heals what is damaged there.
#include <fmt/format.h>

#include "base/sha256.h"
#include "base/status.h"
#include "commands.h"
#include "maintenance/scratch.h"
#include "repository/heal.h"
#include "repository/notes.h"

namespace keeper {
namespace {

constexpr FlagSpec kCopyFlags[] = {
    {.name = "check",
     .type = FlagType::kBool,
     .help = "read every copy back, to find damaged ones"},
};

int RunCopy(const Invocation& invocation) {
  Session session;
  Known known;
  const int opened = OpenKnown(invocation, &session, &known);
  if (opened != kOk) return opened;
  const auto folder = maintenance::ScratchFolder::Make(session.env, session.config.state_dir);
  if (!folder.ok()) return Fail(folder.status());
  auto result =
      repository::Heal(session.env.files, session.env.clock, known.catalog.inventory,
                       known.readable, invocation.flags->Bool("check"), (*folder)->path());
  if (!result.ok()) return Fail(result.status());

  // A store is of no use without the logs, whoever wrote them.
  const auto logs =
      repository::RepairLogs(session.env, session.config, known.readable, known.catalog);
  if (!logs.ok()) return Fail(logs.status());
  const absl::Status noted = repository::NoteAllFacts(session.env, session.config, *session.cluster,
                                                      known.readable, result->facts);
  if (!noted.ok()) return Fail(noted);
  for (const ledger::LogRepair::Failure& failure : logs->failed) {
    result->failed.push_back({failure.name, failure.store, failure.why});
  }
  for (const repository::OpenedStore& store : known.stores) {
    if (store.store != nullptr) continue;
    result->failed.push_back({session.cluster->name + "/", store.name, store.status});
  }
  for (const auto& [store, why] : known.catalog.unreadable) {
    result->failed.push_back({session.cluster->name + "/", store, why});
  }

  nlohmann::json failed = nlohmann::json::array();
  std::string text;
  for (const repository::BadCopy& bad : result->failed) {
    failed.push_back(
        {{"name", bad.name}, {"store", bad.store}, {"what", std::string(base::Message(bad.why))}});
    text +=
        fmt::format("FAILED     {} to store {}: {}\n", bad.name, bad.store, base::Message(bad.why));
  }
  text += fmt::format("copied     {} objects, {}; {} damaged ones healed; {} objects of logs\n",
                      CountText(result->copied), SizeText(result->bytes), result->healed,
                      CountText(logs->written));
  Print(session,
        {{"copied", result->copied},
         {"healed", result->healed},
         {"bytes", result->bytes},
         {"log_objects", logs->written},
         {"failed", failed}},
        [&] { return text; });
  return result->failed.empty() ? kOk : kUnreachable;
}

}  // namespace

Command CopyCommand() {
  return {.name = "copy",
          .usage = "[cluster]",
          .summary = "Bring every object to every store, and heal damaged copies",
          .flags = kCopyFlags,
          .run = RunCopy};
}

}  // namespace keeper
