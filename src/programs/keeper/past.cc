// history, get, diff, export: etcd keys and Kubernetes objects, from backups alone.
#include "history/past.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <sstream>
#include <utility>

#include "base/status.h"
#include "catalog/recordings.h"
#include "commands.h"
#include "history/versions.h"
#include "history/whole_history.h"
#include "kube/yaml_text.h"
#include "object_flags.h"
#include "ops/command_target.h"
#include "ops/forks.h"
#include "text/escape.h"
#include "text/format.h"
#include "text/times.h"
#include "undelete/rules.h"

namespace keeper {
namespace {

constexpr FlagSpec kPastAtFlag = {.name = "at", .default_value = "latest", .help = kPointHelp};
constexpr FlagSpec kKeyPrefixFlag = {.name = "prefix", .help = "only etcd keys with this prefix"};
constexpr FlagSpec kAllNamespacesFlag = {.name = "all-namespaces",
                                         .type = FlagType::kBool,
                                         .help = "all Kubernetes objects instead of etcd keys",
                                         .shorthand = 'A'};

constexpr FlagSpec kForApplyFlag = {
    .name = "for-apply",
    .type = FlagType::kBool,
    .help = "without the resourceVersion, UIDs and status, for kubectl apply"};

constexpr FlagSpec kGetFlags[] = {kForApplyFlag,        kPastAtFlag,           kTimelineFlag,
                                  kObjectNamespaceFlag, kObjectEncryptionFlag, kEtcdPrefixFlag,
                                  kShowSecretsFlag,     kShowManagedFieldsFlag};
constexpr FlagSpec kExportFlags[] = {kForApplyFlag,       kPastAtFlag,           kTimelineFlag,
                                     kKeyPrefixFlag,      kObjectNamespaceFlag,  kAllNamespacesFlag,
                                     kObjectSelectorFlag, kObjectEncryptionFlag, kEtcdPrefixFlag,
                                     kShowSecretsFlag,    kShowManagedFieldsFlag};
constexpr FlagSpec kDiffFlags[] = {kTimelineFlag,      kKeyPrefixFlag,      kObjectNamespaceFlag,
                                   kAllNamespacesFlag, kObjectSelectorFlag, kObjectEncryptionFlag,
                                   kEtcdPrefixFlag,    kShowSecretsFlag};
constexpr FlagSpec kHistoryFlags[] = {
    kTimelineFlag,
    kObjectNamespaceFlag,
    kObjectEncryptionFlag,
    kEtcdPrefixFlag,
    kShowSecretsFlag,
    kShowManagedFieldsFlag,
    {.name = "diff", .type = FlagType::kBool, .help = "show each change of an object as a diff"},
    {.name = "limit",
     .type = FlagType::kUint,
     .default_value = "100",
     .help = "of an object, show this many of the newest changes"},
    {.name = "until", .help = "leave out the changes after this time or revision"},
    {.name = "all", .type = FlagType::kBool, .help = "also list an object's status updates"},
    {.name = "show",
     .type = FlagType::kStringList,
     .help = "the revision of an object's version to print whole, or of two to compare: A,B"}};

// Nothing if the command is about etcd keys. Only flags on the command line turn it to objects: a
// variable that is set for another command must not change the output of an old script.
absl::StatusOr<std::optional<history::ObjectQuery>> ObjectQueryOf(const engramctl::FlagSet& flags,
                                                                  const std::string& name) {
  if (name.empty() && !flags.Changed("namespace") && !flags.Changed("selector") &&
      !flags.Changed("all-namespaces")) {
    return std::optional<history::ObjectQuery>();
  }
  if (flags.Changed("prefix")) {
    return ops::Failure(kUsage, "--prefix selects etcd keys: give it without TYPE, -n, -A and -l");
  }
  return std::optional(
      history::ObjectQuery{.name = name,
                           .ns = flags.Bool("all-namespaces") ? "" : flags.String("namespace"),
                           .selector = flags.String("selector")});
}

// For commands where a name is always given.
std::string NamespaceOnCommandLine(const engramctl::FlagSet& flags) {
  return flags.Changed("namespace") ? flags.String("namespace") : "";
}

// An owner that has another UID by now would have the garbage collector delete the object.
void PrepareForApply(const kube::ObjectKey& key, nlohmann::json& object) {
  undelete::PrepareForCreation(key, object);
  for (const char* path : {"status", "metadata.ownerReferences"}) kube::EraseAt(object, path);
}

int RunGet(const Invocation& invocation) {
  Session session;
  if (const int opened = OpenForCluster(invocation, &session, /*words=*/1); opened != kOk)
    return opened;
  const ops::Context context = session.context();
  const auto backups = ops::OpenBackups(context);
  if (!backups.ok()) return Fail(backups.status());
  auto result =
      history::Get(context, *backups,
                   {.point = {session.flags().String("at"), session.flags().String("timeline")},
                    .name = session.words[0],
                    .ns = NamespaceOnCommandLine(session.flags()),
                    .options = ObjectOptionsOf(session.flags())});
  if (!result.ok()) return Fail(result.status());

  if (result->object_key.has_value() && session.flags().Bool(kForApplyFlag.name)) {
    PrepareForApply(*result->object_key, result->object);
  } else if (result->object_key.has_value() && !session.terminal &&
             session.output == Output::kTable) {
    context.messages.Note(
        "kubectl apply refuses its old resourceVersion; --for-apply leaves that out");
  }
  if (!result->object.is_null() && session.output != Output::kJson) {
    Emit(kube::ToYaml(result->object));
    return kOk;
  }
  if (session.output == Output::kTable && !session.terminal) {
    // A pipe or a file gets the value's own bytes.
    Emit(result->entry.value + "\n");
    return kOk;
  }
  return Print(session, history::ToJson(*result), [&] { return result->entry.value + "\n"; });
}

int RunExport(const Invocation& invocation) {
  Session session;
  if (const int opened = OpenForCluster(invocation, &session, 0, /*optional_words=*/1);
      opened != kOk)
    return opened;
  const engramctl::FlagSet& flags = session.flags();
  const auto query = ObjectQueryOf(flags, session.words.empty() ? "" : session.words[0]);
  if (!query.ok()) return Fail(query.status());
  const ops::Context context = session.context();
  const auto backups = ops::OpenBackups(context);
  if (!backups.ok()) return Fail(backups.status());
  const ops::PointRequest point{flags.String("at"), flags.String("timeline")};

  if (!query->has_value()) {
    return Fail(history::ExportKeys(context, *backups, point, flags.String("prefix"),
                                    ObjectOptionsOf(flags),
                                    [](const std::string& key, const restore::Entry& entry) {
                                      Emit(text::EscapeJson(restore::EntryLine(key, entry)) + "\n");
                                    }));
  }
  nlohmann::json items = nlohmann::json::array();
  const absl::Status outcome = history::ExportObjects(
      context, *backups, {point, query->value_or(history::ObjectQuery()), ObjectOptionsOf(flags)},
      [&](const kube::ObjectKey& key, nlohmann::json object) {
        if (flags.Bool(kForApplyFlag.name)) PrepareForApply(key, object);
        if (session.output == Output::kJson) {
          items.push_back(std::move(object));
        } else {
          Emit("---\n" + kube::ToYaml(object));
        }
      });
  if (session.output == Output::kJson && (outcome.ok() || !items.empty())) {
    Print(session, {{"apiVersion", "v1"}, {"kind", "List"}, {"items", std::move(items)}}, nullptr);
  }
  return Fail(outcome);
}

bool ReadsAsPoint(const std::string& word) {
  const auto revision = text::ParseNamedRevision(word);
  return word == "latest" || !revision.ok() || revision->has_value() ||
         text::ParseTime(word, base::SystemClock().Wall(), text::LocalOffset).ok();
}

std::string DifferencesText(const history::DiffResult& result) {
  std::string out;
  for (const history::Difference& difference : result.differences) {
    if (!difference.object.has_value()) {
      out += fmt::format("{:<8}  {}\n", difference.change, text::Escape(difference.key));
      continue;
    }
    const std::string name = text::Escape(kube::DisplayName(*difference.object));
    const auto side = [&](const char* absent_if, int64_t revision) {
      return fmt::format("{} ({}revision {})", name,
                         difference.change == absent_if ? "absent at " : "", revision);
    };
    out += fmt::format("--- {}\n+++ {}\n{}", side("created", result.from_revision),
                       side("deleted", result.to_revision), difference.diff);
  }
  return out;
}

// One of the two points of `diff`. A refusal offers the same command with another word for it.
ops::PointRequest PointOfDiff(const Invocation& invocation, const std::string& word, bool is_last) {
  const std::string timeline = invocation.flags->String("timeline");
  const auto command = [&invocation, word, is_last, timeline](const catalog::GoodPoint& point) {
    std::vector<std::string> words(invocation.arguments.begin(), invocation.arguments.end());
    const std::string chosen = catalog::RevisionText(point.revision, point.state);
    *(is_last ? &*std::find(words.rbegin(), words.rend(), word)
              : &*std::ranges::find(words, word)) = chosen;
    // --timeline holds for both points, and a digest needs none.
    if (timeline.empty() && point.state == 0)
      words.insert(std::ranges::find(words, "--"), {"--timeline", point.timeline.Name()});
    std::string line = "engram-keeper";
    for (const std::string& one : words) line += " " + text::ShellQuote(one);
    return line;
  };
  return {.at = word, .timeline = timeline, .command_for_point = command};
}

int RunDiff(const Invocation& invocation) {
  Session session;
  if (const int opened = OpenForCluster(invocation, &session, 2, /*optional_words=*/1);
      opened != kOk)
    return opened;
  // The objects may also come before the two points.
  std::vector<std::string> words = session.words;
  if (words.size() == 3 && !ReadsAsPoint(words[0]))
    std::rotate(words.begin(), words.begin() + 1, words.end());
  const engramctl::FlagSet& flags = session.flags();
  const auto query = ObjectQueryOf(flags, words.size() == 3 ? words[2] : "");
  if (!query.ok()) return Fail(query.status());
  const ops::Context context = session.context();
  const auto backups = ops::OpenBackups(context);
  if (!backups.ok()) return Fail(backups.status());

  const auto result = history::Diff(context, *backups,
                                    {.from = PointOfDiff(invocation, words[0], false),
                                     .to = PointOfDiff(invocation, words[1], true),
                                     .prefix = flags.String("prefix"),
                                     .query = *query,
                                     .options = ObjectOptionsOf(flags)});
  if (!result.ok()) return Fail(result.status());
  Print(session, history::ToJson(*result), [&] { return DifferencesText(*result); });
  return Fail(result->outcome);
}

constexpr char kTakenOverText[] = "(the version that the cluster had after the break)";

// Only snapshots tell of some changes, and do not say when they were made.
std::string WhenText(const history::HistoryEntry& entry) {
  const catalog::Seen& seen = entry.change.seen;
  if (!entry.in_snapshot_only) return TimeText(seen.to);
  if (!entry.change.deleted || seen.from == catalog::Time(0)) return "before " + TimeText(seen.to);
  return fmt::format("{} to {}", TimeText(seen.from), TimeText(seen.to));
}

std::string BreaksText(const history::HistoryEntry& entry) {
  std::string out;
  for (const history::Break& one : entry.breaks_after)
    out += "-- " + history::BreakText(one) + "\n";
  return out;
}

// A table with lines of their own for breaks in history.
class HistoryTable {
 public:
  explicit HistoryTable(std::vector<std::string> titles) : rows_{std::move(titles)} {}

  void AddRow(std::vector<std::string> cells) { rows_.push_back(std::move(cells)); }
  void AddBreaksAfter(const history::HistoryEntry& entry) {
    below_[rows_.size() - 1] += BreaksText(entry);
  }
  std::string Text() {
    std::istringstream table(Table(rows_));
    std::string out;
    size_t row = 0;
    for (std::string line; std::getline(table, line);) out += line + "\n" + below_[row++];
    return out;
  }

 private:
  std::vector<std::vector<std::string>> rows_;
  std::map<size_t, std::string> below_;
};

// What follows the last entry, if a break does.
std::string AbsenceText(const history::HistoryEntry& last) {
  return last.breaks_after.empty() ? "" : "(the backups hold no version of it after that)\n";
}

std::string KeyHistoryText(const changes::CommandTarget& target,
                           const history::HistoryResult& result) {
  HistoryTable table({"REVISION", "TIME", "CHANGE", "SIZE", "BY LEASE"});
  for (const history::HistoryEntry& entry : result.entries) {
    const restore::Change& change = entry.change;
    table.AddRow({std::to_string(change.revision),
                  change.deleted ? WhenText(entry) : TimeText(change.seen.to),
                  entry.taken_over ? "taken over" : history::ChangeName(change),
                  change.deleted ? "" : SizeText(change.bytes),
                  change.lease == 0 ? "" : fmt::format("{:x}", change.lease)});
    table.AddBreaksAfter(entry);
  }
  const history::HistoryEntry& last = result.entries.back();
  if (!last.change.deleted || last.point_before == 0) return table.Text() + AbsenceText(last);
  return table.Text() + fmt::format("`{} --at {} {}{}` shows what was deleted\n",
                                    changes::CommandLine(target, "get", ""), last.point_before,
                                    result.key.starts_with('-') ? "-- " : "",
                                    text::ShellQuote(result.key));
}

std::string VersionsText(const engramctl::FlagSet& flags, const history::HistoryResult& result) {
  std::string diffs;
  HistoryTable table({"REVISION", "TIME", "CHANGE", "BY", "WHAT"});
  const auto add = [&](const history::HistoryEntry& entry) {
    const restore::Change& change = entry.change;
    const std::string lacking =
        entry.skipped == 0
            ? ""
            : fmt::format(" (after {} that the backups lack)",
                          text::Counted(static_cast<uint64_t>(entry.skipped), "version"));
    table.AddRow({std::to_string(change.revision), WhenText(entry), history::ChangeName(change),
                  entry.manager, entry.taken_over ? kTakenOverText : entry.summary + lacking});
    diffs +=
        fmt::format("revision {}, {}: {}{}{}{}\n{}\n", change.revision, WhenText(entry),
                    history::ChangeName(change), entry.manager.empty() ? "" : " by ",
                    text::Escape(entry.manager),
                    entry.taken_over ? std::string(" ") + kTakenOverText : lacking, entry.diff);
  };
  size_t folded = 0;
  for (const history::HistoryEntry& entry : result.entries) {
    if (entry.routine && !flags.Bool("all")) {
      ++folded;
    } else {
      add(entry);
    }
    table.AddBreaksAfter(entry);
    diffs += BreaksText(entry);
  }
  std::string out =
      (flags.Bool("diff") ? diffs : table.Text()) + AbsenceText(result.entries.back());
  if (folded == 0) return out;
  return out +
         fmt::format("({} not shown; --all shows them)\n", text::Counted(folded, "status update"));
}

std::string ObjectHistoryText(const Session& session, changes::CommandTarget target,
                              const history::HistoryResult& result, const kube::ObjectKey& key) {
  std::string out = VersionsText(session.flags(), result);
  const history::HistoryEntry& last = result.entries.back();
  if (!last.change.deleted) return out;

  for (const char* flag : {"encryption-config", "etcd-prefix"}) {
    if (session.flags().Changed(flag))
      target.flags.insert(target.flags.end(),
                          {fmt::format("--{}", flag), session.flags().String(flag)});
  }
  // Undelete finds a deletion by itself only in the archive.
  return out +
         fmt::format("`{}` shows how to bring it back\n",
                     changes::CommandLine(
                         target, "undelete",
                         kube::ShellName(key) + (last.in_snapshot_only && last.point_before > 0
                                                     ? fmt::format(" --at {}", last.point_before)
                                                     : "")));
}

// Prints the one version that --show names, or the difference between its two.
int ShowVersions(const Session& session, const ops::Backups& backups,
                 const std::optional<kube::ObjectKey>& key) {
  const engramctl::FlagSet& flags = session.flags();
  if (!key.has_value()) {
    return Fail(kUsage,
                "--show needs a Kubernetes object as TYPE/NAME; `get --at` shows an etcd key");
  }
  std::vector<history::VersionName> versions;
  for (const std::string& typed : flags.List("show")) {
    const auto revision = text::ParseRevision(typed);
    if (!revision.ok()) return Fail(kUsage, base::Message(revision.status()));
    if (!revision->has_value() || versions.size() == 2) {
      return Fail(kUsage,
                  "--show: give one or two of the revisions that `history` lists, as A or A,B");
    }
    versions.push_back({flags.String("timeline"), **revision});
  }
  if (versions.size() == 2) {
    const auto result = history::DiffVersions(session.context(), backups, *key, versions[0],
                                              versions[1], ObjectOptionsOf(flags));
    if (!result.ok()) return Fail(result.status());
    return Print(session, history::ToJson(*result), [&] { return DifferencesText(*result); });
  }
  const auto object =
      history::GetVersion(session.context(), backups, *key, versions[0], ObjectOptionsOf(flags));
  if (!object.ok()) return Fail(object.status());
  return Print(session, *object, [&] { return kube::ToYaml(*object); });
}

int RunHistory(const Invocation& invocation) {
  Session session;
  if (const int opened = OpenForCluster(invocation, &session, /*words=*/1); opened != kOk)
    return opened;
  const engramctl::FlagSet& flags = session.flags();
  const ops::Context context = session.context();
  auto backups = ops::OpenBackups(context);
  if (!backups.ok()) return Fail(backups.status());
  ops::FollowOneHistory(context, flags.String("timeline"), &*backups);
  const bool shows = flags.Changed("show") && !flags.List("show").empty();
  const auto result = history::WholeHistory(context, *backups,
                                            {.name = session.words[0],
                                             .ns = NamespaceOnCommandLine(flags),
                                             .limit = flags.Uint("limit"),
                                             .with_diffs = flags.Bool("diff"),
                                             .options = ObjectOptionsOf(flags)},
                                            flags.String("timeline"),
                                            flags.Changed("until") ? flags.String("until") : "");
  if (!result.ok()) return Fail(result.status());
  if (shows) return ShowVersions(session, *backups, result->object);
  Print(session, history::ToJson(*result), [&]() -> std::string {
    if (result->entries.empty()) return "";
    const changes::CommandTarget target = history::InTimeline(
        ops::TargetOf(context), backups->inventory(), result->entries.back().timeline);
    return result->object.has_value() ? ObjectHistoryText(session, target, *result, *result->object)
                                      : KeyHistoryText(target, *result);
  });
  return Fail(result->outcome);
}

}  // namespace

Command GetCommand() {
  return {.name = "get",
          .usage = "[cluster] <key | TYPE/NAME> [-n NAMESPACE] [--at T]",
          .summary = "Show a key or a Kubernetes object as it was",
          .flags = kGetFlags,
          .run = RunGet};
}
Command ExportCommand() {
  return {.name = "export",
          .usage = "[cluster] [--at T] [--prefix P | TYPE[/NAME] -n NAMESPACE]",
          .summary = "Print keys or Kubernetes objects as they were",
          .flags = kExportFlags,
          .run = RunExport};
}
Command DiffCommand() {
  return {.name = "diff",
          .usage = "[cluster] <A> <B> [--prefix P | TYPE[/NAME] -n NAMESPACE]",
          .summary = "Show what differs between two restore points",
          .flags = kDiffFlags,
          .run = RunDiff};
}
Command HistoryCommand() {
  return {.name = "history",
          .usage = "[cluster] <key | TYPE/NAME> [-n NAMESPACE]",
          .summary = "Show every version of a key or a Kubernetes object",
          .flags = kHistoryFlags,
          .run = RunHistory};
}

}  // namespace keeper
