#include "history/undelete_plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "catalog/windows.h"
#include "history/histories.h"
#include "undelete/catch_up.h"
#include "undelete/relocate.h"
#include "undelete/surplus.h"

namespace history {
namespace {

// Of one Job, pod or volume, the newest.
constexpr size_t kLaterVersionsMax = 200;

absl::Status CatchUpWithArchive(const Context& context, const Backups& backups,
                                const catalog::Timeline& timeline, int64_t since,
                                ObjectReader& reader, undelete::Plan* plan) {
  restore::HistoryQuery query{
      .timeline = timeline, .values_max = kLaterVersionsMax, .snapshots_from = since};
  for (const kube::ObjectKey& key : undelete::KeysToFollow(*plan)) {
    query.keys.insert(reader.EtcdKey(key));
  }
  if (query.keys.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(restore::Histories found, LoadHistories(context, backups, query));
  undelete::Histories histories;
  for (auto& [key, changes] : found) {
    auto& versions = histories[reader.ParseKey(key).value_or(kube::ObjectKey())];
    for (restore::Change& change : changes) {
      if (change.deleted) {
        versions.push_back({.removed = change.revision});
      } else if (change.value.has_value()) {
        versions.push_back({*std::move(change.value), change.revision});
      }
    }
  }
  undelete::CatchUp(histories, VersionReader(reader), plan);
  return absl::OkStatus();
}

// By the newest state of the current timeline, whichever one is restored from.
absl::Status FindSurplus(const Context& context, const Backups& backups, const Deletions& deletions,
                         ObjectReader& reader, undelete::Plan* plan) {
  ASSIGN_OR_RETURN(const catalog::Timeline timeline, FindTimeline(backups, ""));
  const std::vector<catalog::Window> windows =
      catalog::FindWindows(backups.inventory(), timeline).windows;
  if (windows.empty()) return Failure(kGap, "the current timeline has no restore point");
  const catalog::Window& newest = windows.back();
  ASSIGN_OR_RETURN(const catalog::RestorePoint point,
                   FindPoint(context, backups, newest.last_revision, timeline));
  ASSIGN_OR_RETURN(const undelete::Versions now,
                   LoadVersions(context, backups, point, reader, deletions.filter));
  undelete::Comparison states{.then = deletions.versions, .now = now};
  for (const auto& [key, version] : now) {
    if (deletions.InScope(key)) states.in_scope.push_back(key);
  }
  undelete::AddSurplus(states, deletions.selection, VersionReader(reader), plan);
  if (!deletions.selection.by_name) {
    context.messages.Note(EndOfChangesText(newest.last_revision, newest.to));
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<undelete::Plan> PlanUndelete(const Context& context, const Backups& backups,
                                            const UndeleteRequest& request,
                                            const Deletions& deletions, ObjectReader& reader) {
  undelete::Plan plan =
      undelete::MakePlan(deletions.versions, deletions.selection, VersionReader(reader));
  // Later backups that cannot be read must not keep earlier ones from being used.
  const auto warn = [&](const char* unknown, const absl::Status& why) {
    if (why.ok()) return;
    plan.left_out.warnings.push_back(fmt::format("{} is unknown: {}", unknown, base::Message(why)));
  };
  warn("whether Jobs and pods have finished since",
       CatchUpWithArchive(context, backups, deletions.timeline, deletions.loaded_revision, reader,
                          &plan));

  if (!request.into_namespace.empty()) {
    RETURN_IF_ERROR(undelete::MoveIntoNamespace(request.into_namespace, &plan));
  } else if (undelete::MayHaveSurplus(plan, deletions.selection)) {
    const absl::Status found = FindSurplus(context, backups, deletions, reader, &plan);
    if (request.prune) RETURN_IF_ERROR(base::Annotate(found, "--prune"));
    warn("what was added since", found);
  }
  return plan;
}

}  // namespace history
