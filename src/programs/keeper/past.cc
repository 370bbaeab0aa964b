// history, get, diff, export: looking into the past, from backups alone.
#include "restore/past.h"

#include <fmt/format.h>

#include <map>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/plan.h"
#include "commands.h"
#include "maintenance/scratch.h"
#include "ops/backups.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kGetFlags[] = {
    {.name = "at", .type = FlagType::kString, .default_value = "latest", .help = kPointHelp},
    kTimelineFlag,
};
constexpr FlagSpec kExportFlags[] = {
    {.name = "at", .type = FlagType::kString, .default_value = "latest", .help = kPointHelp},
    kTimelineFlag,
    {.name = "prefix", .help = "only keys that begin so"},
};
constexpr FlagSpec kPrefixFlags[] = {{.name = "prefix", .help = "only keys that begin so"},
                                     kTimelineFlag};
constexpr FlagSpec kHistoryFlags[] = {kTimelineFlag};

struct OpenedMoment {
  std::unique_ptr<maintenance::ScratchFolder> folder;
  restore::Moment moment;  // goes before its folder
};

// Opens the moment that a text names. 0, or the exit status after the error was printed.
int OpenMoment(const Session& session, const ops::Backups& known, const std::string& at,
               OpenedMoment* to) {
  const auto found = ops::FindPoint(session.context(), known,
                                    {.at = at, .timeline = session.flags().String("timeline")});
  if (!found.ok()) return Fail(found.status());
  const catalog::RestorePoint& point = *found;
  auto folder = maintenance::ScratchFolder::Make(session.env, session.config.state_dir);
  if (!folder.ok()) return Fail(folder.status());
  to->folder = *std::move(folder);
  repository::Fetcher fetcher = ops::FetcherOf(session.context(), known);
  auto opened = restore::Moment::Open(session.env.files, session.env.clock, session.env.random,
                                      fetcher, known.inventory(), point, to->folder->path());
  if (!opened.ok()) return Fail(opened.status());
  to->moment = *std::move(opened);
  return kOk;
}

int RunGet(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session, /*words=*/1);
  if (opened != kOk) return opened;
  const auto backups = ops::OpenBackups(session.context());
  if (!backups.ok()) return Fail(backups.status());
  const ops::Backups& known = *backups;
  OpenedMoment opened_moment;
  const int there = OpenMoment(session, known, invocation.flags->String("at"), &opened_moment);
  if (there != kOk) return there;
  const restore::Moment& moment = opened_moment.moment;
  const auto state = moment.State(session.words[0], session.words[0] + '\0');
  if (!state.ok()) return Fail(state.status());
  if (state->empty()) {
    return Fail(kUsage, fmt::format("{} was not there at revision {}",
                                    text::Escape(session.words[0]), moment.revision()));
  }
  const restore::Entry& entry = state->begin()->second;
  nlohmann::json json = {{"create_revision", entry.create_revision},
                         {"mod_revision", entry.mod_revision},
                         {"version", entry.version},
                         {"lease", entry.lease},
                         {"revision", moment.revision()}};
  restore::PutBytes(json, "key", session.words[0]);
  restore::PutBytes(json, "value", entry.value);
  if (session.output == Output::kTable && !session.terminal) {
    // A pipe or a file gets the value's own bytes.
    Emit(entry.value + "\n");
    return kOk;
  }
  return Print(session, json, [&] { return entry.value + "\n"; });
}

int RunExport(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const auto backups = ops::OpenBackups(session.context());
  if (!backups.ok()) return Fail(backups.status());
  const ops::Backups& known = *backups;
  OpenedMoment opened_moment;
  const int there = OpenMoment(session, known, invocation.flags->String("at"), &opened_moment);
  if (there != kOk) return there;
  const restore::Moment& moment = opened_moment.moment;
  const auto state = moment.State(invocation.flags->String("prefix"), std::nullopt);
  if (!state.ok()) return Fail(state.status());
  const std::string& prefix = invocation.flags->String("prefix");
  if (state->empty() || !state->begin()->first.starts_with(prefix)) {
    Inform(fmt::format("no key matches the prefix \"{}\" at revision {}", text::Escape(prefix),
                       moment.revision()));
  }
  for (const auto& [key, entry] : *state) {
    if (!key.starts_with(prefix)) break;
    // One JSON object a line; bytes that are no UTF-8 are given in base64.
    Emit(text::EscapeJson(restore::EntryLine(key, entry)) + "\n");
  }
  return kOk;
}

int RunDiff(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session, /*words=*/2);
  if (opened != kOk) return opened;
  const auto backups = ops::OpenBackups(session.context());
  if (!backups.ok()) return Fail(backups.status());
  const ops::Backups& known = *backups;
  const std::string prefix = invocation.flags->String("prefix");
  std::map<std::string, restore::Entry> states[2];
  for (size_t i = 0; i < 2; ++i) {
    OpenedMoment side;
    const int there = OpenMoment(session, known, session.words[i], &side);
    if (there != kOk) return there;
    auto state = side.moment.State(prefix, std::nullopt);
    if (!state.ok()) return Fail(state.status());
    states[i] = *std::move(state);
  }
  nlohmann::json json = nlohmann::json::array();
  std::string text;
  const auto note = [&](const char* change, const std::string& key, int64_t revision) {
    if (!key.starts_with(prefix)) return;
    nlohmann::json one = {{"change", change}, {"revision", revision}};
    restore::PutBytes(one, "key", key);
    json.push_back(std::move(one));
    text += fmt::format("{:<8}  {}\n", change, text::Escape(key));
  };
  for (const auto& [key, entry] : states[0]) {
    const auto after = states[1].find(key);
    if (after == states[1].end()) {
      note("deleted", key, entry.mod_revision);
    } else if (after->second.mod_revision != entry.mod_revision) {
      note("changed", key, after->second.mod_revision);
    }
  }
  for (const auto& [key, entry] : states[1]) {
    if (!states[0].contains(key)) note("created", key, entry.mod_revision);
  }
  if (json.empty()) {
    const auto matches = [&](const auto& state) {
      return !state.empty() && state.begin()->first.starts_with(prefix);
    };
    Inform(matches(states[0]) ? std::string("no key differs")
                              : fmt::format("no key matches the prefix \"{}\" at either point",
                                            text::Escape(prefix)));
  }
  return Print(session, json, [&] { return text; });
}

int RunHistory(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session, /*words=*/1);
  if (opened != kOk) return opened;
  const auto backups = ops::OpenBackups(session.context());
  if (!backups.ok()) return Fail(backups.status());
  const ops::Backups& known = *backups;
  const auto parsed = ops::ParseTimeline(session.flags().String("timeline"));
  if (!parsed.ok()) return Fail(parsed.status());
  const std::optional<catalog::Timeline>& timeline = *parsed;
  const auto folder = maintenance::ScratchFolder::Make(session.env, session.config.state_dir);
  if (!folder.ok()) return Fail(folder.status());
  repository::Fetcher fetcher = ops::FetcherOf(session.context(), known);
  const auto history =
      restore::HistoryOf(session.env.files, session.env.clock, session.env.random, fetcher,
                         known.inventory(), timeline, session.words[0], (*folder)->path());
  if (!history.ok()) return Fail(history.status());
  nlohmann::json json = nlohmann::json::array();
  std::vector<std::vector<std::string>> rows = {{"REVISION", "TIME", "CHANGE", "SIZE", "BY LEASE"}};
  for (const restore::Change& change : *history) {
    const std::string what = change.deleted        ? "deleted"
                             : change.version == 1 ? "created"
                                                   : "changed";
    json.push_back({{"revision", change.revision},
                    {"not_before", base::Rfc3339(change.seen.from)},
                    {"not_after", base::Rfc3339(change.seen.to)},
                    {"change", what},
                    {"bytes", change.bytes},
                    {"lease", change.lease}});
    rows.push_back({std::to_string(change.revision), TimeText(change.seen.to), what,
                    change.deleted ? "" : SizeText(change.bytes),
                    change.lease == 0 ? "" : fmt::format("{:x}", change.lease)});
  }
  const std::string& key = session.words[0];
  if (!timeline.has_value() && known.inventory().timelines.size() > 1) {
    Inform(
        "this is the current timeline; --timeline shows an earlier one, as `windows` names them");
  }
  if (history->empty()) {
    Inform(fmt::format(
        "no key matches {0}: history takes a whole key; `export --prefix {0}` lists the keys that "
        "begin with it",
        text::ShellQuote(key)));
    return Print(session, json, [] { return std::string(); });
  }
  return Print(session, json, [&] {
    std::string text = Table(rows);
    if (history->back().deleted) {
      const int64_t before = history->back().revision - 1;
      text += fmt::format("`get --at {} {}{}{}` shows what was deleted\n", before,
                          timeline.has_value() ? "--timeline " + timeline->Name() + " " : "",
                          key.starts_with('-') ? "-- " : "", text::ShellQuote(key));
    }
    return text;
  });
}

}  // namespace

Command GetCommand() {
  return {.name = "get",
          .usage = "[cluster] <key> [--at T]",
          .summary = "Show a key as it was",
          .flags = kGetFlags,
          .run = RunGet};
}
Command ExportCommand() {
  return {.name = "export",
          .usage = "[cluster] [--at T] [--prefix P]",
          .summary = "Print keys as they were, one JSON object a line",
          .flags = kExportFlags,
          .run = RunExport};
}
Command DiffCommand() {
  return {.name = "diff",
          .usage = "[cluster] <A> <B> [--prefix P]",
          .summary = "Show which keys differ between two moments",
          .flags = kPrefixFlags,
          .run = RunDiff};
}
Command HistoryCommand() {
  return {.name = "history",
          .usage = "[cluster] <key>",
          .summary = "Show every version of a key with its time",
          .flags = kHistoryFlags,
          .run = RunHistory};
}

}  // namespace keeper
