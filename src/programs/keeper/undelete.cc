// undelete: puts deleted Kubernetes objects back.
#include "history/undelete.h"

#include <fmt/format.h>

#include <algorithm>

#include "commands.h"
#include "object_flags.h"
#include "text/escape.h"
#include "undelete/describe.h"

namespace keeper {
namespace {

constexpr FlagSpec kUndeleteFlags[] = {
    kObjectNamespaceFlag,
    kObjectSelectorFlag,
    {.name = "at",
     .help = "restore the state at this revision or time, not that before the newest deletion"},
    {.name = "since", .help = "restore what was deleted from this revision or time on"},
    {.name = "until", .help = "with --since: up to this revision or time"},
    {.name = "release", .help = "only the objects of this Helm release, also cluster-wide ones"},
    {.name = "exclude",
     .type = FlagType::kStringList,
     .help = "leave out TYPE or TYPE/NAME; may be repeated"},
    {.name = "into-namespace", .help = "make a copy in this namespace, with new, empty volumes"},
    {.name = "revert",
     .type = FlagType::kBool,
     .help = "overwrite the object if it exists; without --at, undo its last change"},
    {.name = "change",
     .type = FlagType::kUint,
     .help = "with --revert: undo only the change of this revision, and keep the later ones"},
    {.name = "prune",
     .type = FlagType::kBool,
     .help = "with --revert: delete what was added since"},
    {.name = "replace",
     .type = FlagType::kBool,
     .help = "with --revert: delete and create again what is immutable"},
    {.name = "unstick",
     .type = FlagType::kBool,
     .help = "remove the finalizers of what is terminating, keeping the data of volumes"},
    {.name = "kubeconfig",
     .help = "the cluster to restore to; without it the plan is made from the backups alone"},
    {.name = "context", .help = "the kubeconfig's context, if not its current one"},
    {.name = "yes", .type = FlagType::kBool, .help = "carry out the plan"},
    {.name = "list", .type = FlagType::kBool, .help = "name every object instead of counting them"},
    {.name = "allow-other-cluster",
     .type = FlagType::kBool,
     .help = "restore to a cluster that the backups are not of"},
    {.name = "wait",
     .type = FlagType::kDuration,
     .default_value = "5m",
     .help = "how long to wait for objects that are still terminating"},
    {.name = "retry-for",
     .type = FlagType::kDuration,
     .default_value = "1m",
     .help = "how long to retry while the API server throttles, or it or a webhook is down"},
    kTimelineFlag,
    kObjectEncryptionFlag,
    kEtcdPrefixFlag,
};

std::string UndeleteSourceText(const history::UndeleteResult& result) {
  if (result.change != 0) return fmt::format("the fields that revision {} changed", result.change);
  return result.range ? fmt::format("what was deleted in revisions {} to {}", result.first_revision,
                                    result.last_revision)
                      : fmt::format("the state at revision {}", result.first_revision);
}

bool AnyWrite(const undelete::Report& report) {
  return std::ranges::any_of(report.items, [](const undelete::Item& item) {
    return item.action != undelete::Action::kKeep && item.action != undelete::Action::kSkip &&
           item.action != undelete::Action::kFail;
  });
}

std::string UndeleteText(const history::UndeleteResult& result, bool each_object) {
  std::string out;
  if (result.deletion.has_value()) {
    out = fmt::format("Deletion began {} (revision {}). ", TimeText(result.deletion->time),
                      result.deletion->revision);
  }
  out += "Restoring " + UndeleteSourceText(result);
  out += result.server.empty() ? ".\n" : fmt::format(" on {}.\n", text::Escape(result.server));
  out += undelete::Describe(result.report, {.applied = result.applied, .each_object = each_object});

  if (!AnyWrite(result.report))
    return out + (result.outcome.ok() ? "There is nothing to restore.\n" : "");
  if (result.applied) return out;
  return out + (result.server.empty() ? "Nothing was changed. Add --kubeconfig FILE to compare "
                                        "with the cluster, and --yes to restore.\n"
                                      : "Nothing was changed. Run again with --yes.\n");
}

int RunUndelete(const Invocation& invocation) {
  Session session;
  if (const int opened = OpenForCluster(invocation, &session, 0, /*optional_words=*/1);
      opened != kOk)
    return opened;
  const engramctl::FlagSet& flags = session.flags();
  // Zero would revert the last change instead.
  if (Given(flags, "change") && static_cast<int64_t>(flags.Uint("change")) <= 0) {
    return Fail(kUsage, "--change: give a revision that `history` lists");
  }
  const ops::Context context = session.context();
  const auto backups = ops::OpenBackups(context);
  if (!backups.ok()) return Fail(backups.status());
  const auto result =
      history::Undelete(context, *backups,
                        {.query = {.name = session.words.empty() ? "" : session.words[0],
                                   .ns = flags.String("namespace"),
                                   .selector = flags.String("selector")},
                         .at = flags.String("at"),
                         .since = flags.String("since"),
                         .until = flags.String("until"),
                         .timeline = flags.String("timeline"),
                         .release = flags.String("release"),
                         .excluded = flags.List("exclude"),
                         .into_namespace = flags.String("into-namespace"),
                         .revert = flags.Bool("revert"),
                         .change = static_cast<int64_t>(flags.Uint("change")),
                         .prune = flags.Bool("prune"),
                         .replace = flags.Bool("replace"),
                         .unstick = flags.Bool("unstick"),
                         .options = ObjectOptionsOf(flags),
                         .kubeconfig = flags.String("kubeconfig"),
                         .kube_context = flags.String("context"),
                         .apply = flags.Bool("yes"),
                         .allow_other_cluster = flags.Bool("allow-other-cluster"),
                         .wait = flags.Duration("wait"),
                         .retry_for = flags.Duration("retry-for")});
  if (!result.ok()) return Fail(result.status());
  if (result->applied && AnyWrite(result->report)) AuditRestored(UndeleteSourceText(*result));
  Print(session, history::ToJson(*result),
        [&] { return UndeleteText(*result, flags.Bool("list")); });
  return Fail(result->outcome);
}

}  // namespace

Command UndeleteCommand() {
  return {.name = "undelete",
          .usage =
              "[cluster] [TYPE/NAME] [-n NAMESPACE] [--at T | --since T] --kubeconfig FILE [--yes]",
          .summary = "Put deleted Kubernetes objects back",
          .flags = kUndeleteFlags,
          .run = RunUndelete};
}

}  // namespace keeper
