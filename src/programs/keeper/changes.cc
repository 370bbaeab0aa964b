// changes: what happened in a range of times.
#include "history/changes.h"

#include <fmt/format.h>

#include <algorithm>

#include "commands.h"
#include "ops/forks.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kChangesFlags[] = {
    {.name = "since",
     .type = FlagType::kString,
     .default_value = "1h",
     .help = "from this long ago, or from this time or revision"},
    {.name = "until", .help = "up to this long ago, or up to this time or revision (default: now)"},
    {.name = "namespace", .help = "only this namespace and what is in it", .shorthand = 'n'},
    {.name = "kind", .help = "only objects of this kind, as kubectl names it"},
    {.name = "deleted", .type = FlagType::kBool, .help = "only deletions"},
    {.name = "all", .type = FlagType::kBool, .help = "list every update, without folding"},
    {.name = "limit",
     .type = FlagType::kUint,
     .default_value = "200",
     .help = "list at most this many changes, the newest"},
    {.name = "encryption-config",
     .help = "kube-apiserver's EncryptionConfiguration (default: the one in the bundle)"},
    kTimelineFlag,
};

std::string ChangeLine(std::string_view time, std::string_view change, const std::string& what) {
  return fmt::format("{:<20}  {:<7}  {}\n", time, change, text::Escape(what));
}

std::string ChangeEntryText(const history::ChangesResult::Part& part, const changes::Entry& entry) {
  std::string out =
      ChangeLine(TimeText(entry.first_time), changes::ActionName(entry.action),
                 changes::WhatOf(entry) + (entry.detail.empty() ? "" : ": " + entry.detail) +
                     (part.InSnapshotOnly(entry) ? " (between the break and this time)" : ""));
  // Deletions, and upgrades that went wrong, are what people look for.
  const bool upgrade = entry.action == changes::Action::kChanged &&
                       (entry.of_release || entry.detail.find("image ") != std::string::npos);
  if (entry.action != changes::Action::kDeleted && !upgrade) return out;
  const std::string command = part.UndoCommand(entry);
  const bool shows = command.starts_with("engram-keeper export");
  return out + ChangeLine("", "", (shows ? "show: " : "undo: ") + command);
}

std::string ChangesText(const history::ChangesResult& result) {
  const bool none =
      std::ranges::all_of(result.parts, [](const auto& part) { return part.entries.empty(); });
  std::string out = none ? "No changes.\n" : ChangeLine("TIME", "CHANGE", "WHAT");
  for (const history::ChangesResult::Part& part : result.parts) {
    for (const changes::Entry& entry : part.entries) out += ChangeEntryText(part, entry);
    if (part.break_before.has_value()) out += "-- " + history::BreakText(*part.break_before) + "\n";
  }

  const changes::Folded& folded = result.totals;
  if (folded.omitted > 0) {
    out +=
        fmt::format("({} earlier changes not shown; raise --limit, or try --deleted or --until)\n",
                    CountText(folded.omitted));
  }
  if (const std::string hidden = history::HiddenText(folded.hidden); !hidden.empty()) {
    out += fmt::format("({}; --all shows them)\n", hidden);
  }
  return out;
}

int RunChanges(const Invocation& invocation) {
  Session session;
  if (const int opened = OpenForCluster(invocation, &session); opened != kOk) return opened;
  const ops::Context context = session.context();
  auto backups = ops::OpenBackups(context);
  if (!backups.ok()) return Fail(backups.status());
  ops::FollowOneHistory(context, session.flags().String("timeline"), &*backups);

  const engramctl::FlagSet& flags = session.flags();
  const auto result =
      history::Changes(context, *backups,
                       {.since = flags.String("since"),
                        .until = flags.String("until"),
                        .timeline = flags.String(kTimelineFlag.name),
                        .ns = flags.String("namespace"),
                        .kind = flags.String("kind"),
                        .deletions_only = flags.Bool("deleted"),
                        .all = flags.Bool("all"),
                        .limit = flags.Uint("limit"),
                        .encryption_config_file = flags.String("encryption-config")});
  if (!result.ok()) return Fail(result.status());
  Print(session, history::ToJson(*result), [&] { return ChangesText(*result); });
  return Fail(result->outcome);
}

}  // namespace

Command ChangesCommand() {
  return {.name = "changes",
          .usage = "[cluster] [--since T] [--until T] [-n NAMESPACE]",
          .summary = "Show what happened in a time range, and how to undo deletions",
          .flags = kChangesFlags,
          .run = RunChanges};
}

}  // namespace keeper
