// keep, annotate, prune: what is kept, and what is deleted.
#include <fmt/format.h>

#include "commands.h"
#include "ops/decide.h"
#include "ops/prune.h"

namespace keeper {
namespace {

constexpr FlagSpec kKeepFlags[] = {
    {.name = "release", .type = FlagType::kBool, .help = "remove the pin"},
};
constexpr FlagSpec kAnnotateFlags[] = {
    {.name = "trust", .type = FlagType::kBool, .help = "also mark the snapshot as not suspect"},
};
constexpr FlagSpec kPruneFlags[] = {
    {.name = "yes", .type = FlagType::kBool, .help = "delete; without it, only show the plan"},
    {.name = "clock-is-right",
     .type = FlagType::kBool,
     .help = "trust this machine's clock, although the daemon saw it jump ahead"},
    {.name = "shorten",
     .type = FlagType::kBool,
     .help =
         "use the configuration's retention from now on, although the stores record a longer one"},
};

int PrintDecision(const Session& session, const absl::StatusOr<ops::DecisionResult>& result) {
  if (!result.ok()) return Fail(result.status());
  return Print(session, ops::ToJson(*result),
               [&] { return fmt::format("noted      {}\n", result->name); });
}

int RunKeep(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session, /*words=*/1);
  if (opened != kOk) return opened;
  return PrintDecision(
      session, ops::Keep(session.context(),
                         {.object = session.words[0], .release = session.flags().Bool("release")}));
}

int RunAnnotate(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session, /*words=*/2);
  if (opened != kOk) return opened;
  return PrintDecision(session,
                       ops::Annotate(session.context(), {.object = session.words[0],
                                                         .note = session.words[1],
                                                         .trust = session.flags().Bool("trust")}));
}

std::string PruneText(const ops::PruneResult& result) {
  std::vector<std::vector<std::string>> rows = {{"OBJECT", "SIZE", "REASON"}};
  uint64_t bytes = 0;
  for (const ops::PruneResult::Deletion& deletion : result.deletions) {
    rows.push_back({deletion.name, SizeText(deletion.stored_bytes), deletion.why});
    bytes += deletion.stored_bytes;
  }
  std::string more = result.executed || !result.outcome.ok() ? "" : "; add --yes to delete";
  if (result.left_in_stores > 0)
    more += fmt::format("; {} more expired, but not deleted", result.left_in_stores);
  if (result.leftovers > 0)
    more += fmt::format("; {} of earlier runs deleted", Counted(result.leftovers, "leftover"));
  return Table(rows) + fmt::format("{}, {}, {}; {} kept{}\n",
                                   Counted(result.deletions.size(), "object"), SizeText(bytes),
                                   result.executed ? "deleted" : "to be deleted", result.kept,
                                   more);
}

int RunPrune(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  const auto result =
      ops::Prune(session.context(), {.execute = session.flags().Bool("yes"),
                                     .clock_is_right = session.flags().Bool("clock-is-right"),
                                     .shorten = session.flags().Bool("shorten")});
  if (!result.ok()) return Fail(result.status());
  Print(session, ops::ToJson(*result), [&] { return PruneText(*result); });
  const int code = Fail(result->outcome);
  return session.flags().Bool("yes") ? EndAndCopyAudit(session, code) : code;
}

}  // namespace

Command KeepCommand() {
  return {.name = "keep",
          .usage = "[cluster] <point>",
          .summary = "Pin a backup, so that it is never pruned",
          .flags = kKeepFlags,
          .run = RunKeep};
}
Command AnnotateCommand() {
  return {.name = "annotate",
          .usage = "[cluster] <point> <text>",
          .summary = "Attach a note to a backup",
          .flags = kAnnotateFlags,
          .run = RunAnnotate};
}
Command PruneCommand() {
  return {.name = "prune",
          .usage = "[cluster] [--shorten] [--yes]",
          .summary = "Show what retention would delete, and delete it",
          .flags = kPruneFlags,
          .run = RunPrune};
}

}  // namespace keeper
