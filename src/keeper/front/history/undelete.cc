#include "history/undelete.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <nlohmann/json.hpp>
#include <thread>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "history/catching_up.h"
#include "history/deletions.h"
#include "history/one_change.h"
#include "history/undelete_plan.h"
#include "ops/forks.h"
#include "text/escape.h"
#include "text/format.h"
#include "undelete/execute.h"

namespace history {
namespace {

constexpr base::Duration kArchiveWaitMax = std::chrono::seconds(10);

bool IsNamespaceName(const std::string& name) {
  return name.size() <= 63 && !name.starts_with('-') && !name.ends_with('-') &&
         name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") == std::string::npos;
}

absl::Status CheckUndeleteRequest(const UndeleteRequest& request) {
  const ObjectQuery& query = request.query;
  const bool named = query.name.find('/') != std::string::npos;
  const bool described = !query.name.empty() || !query.selector.empty() || !query.ns.empty() ||
                         !request.release.empty();
  const char* fault = nullptr;
  if (request.apply && request.kubeconfig.empty()) fault = "--yes needs --kubeconfig FILE";
  if (!request.at.empty() && !request.since.empty()) fault = "give --at or --since, not both";
  if (request.since.empty() && !request.until.empty()) fault = "--until needs --since";
  if (request.revert && !named && request.at.empty()) fault = "--revert needs TYPE/NAME or --at";
  if (request.prune && !request.revert) fault = "--prune needs --revert";
  if (request.replace && !request.revert) fault = "--replace needs --revert";
  if (request.change != 0) {
    if (!request.at.empty() || !request.since.empty() || request.prune || request.replace ||
        request.unstick || !request.into_namespace.empty() || !request.release.empty() ||
        !query.selector.empty() || !request.excluded.empty()) {
      fault =
          "--change reverts fields of one object: give no other selection, and no --at, --prune, "
          "--replace, --unstick or --into-namespace";
    }
    if (!request.revert || !named) fault = "--change needs TYPE/NAME and --revert";
  }
  if (!request.into_namespace.empty()) {
    if (request.prune) fault = "give --prune or --into-namespace, not both";
    if (!IsNamespaceName(request.into_namespace)) {
      fault = "--into-namespace: use up to 63 lower-case letters, digits and inner dashes";
    }
  }
  if (request.wait.count() < 0 || request.retry_for.count() < 0)
    fault = "a duration cannot be negative";
  if (!described && request.since.empty()) {
    fault = "say what to restore: TYPE/NAME such as namespace/shop, --selector, or --since";
  }
  return fault == nullptr ? absl::OkStatus() : Failure(kUsage, fault);
}

absl::StatusOr<undelete::Kubeconfig> LoadKubeconfig(const UndeleteRequest& request) {
  const auto read = [](const std::string& path) {
    return ReadNamedFile(path, undelete::kKubeconfigBytesMax);
  };
  const absl::StatusOr<std::string> content = read(request.kubeconfig);
  RETURN_IF_ERROR(base::Annotate(content.status(), "--kubeconfig"));
  const size_t slash = request.kubeconfig.rfind('/');
  auto config = undelete::ParseKubeconfig(
      {.text = *content,
       .folder = slash == std::string::npos ? "." : request.kubeconfig.substr(0, slash),
       .context = request.kube_context},
      read);
  RETURN_IF_ERROR(
      base::Annotate(config.status(), "--kubeconfig " + text::Escape(request.kubeconfig)));
  return config;
}

// Whether the user may not even read what is to be restored.
bool IsLockedOut(const undelete::Plan& plan, undelete::Api& api) {
  const auto last = std::ranges::find(plan.steps.rbegin(), plan.steps.rend(),
                                      undelete::Step::Role::kSelected, &undelete::Step::role);
  return last != plan.steps.rend() &&
         absl::IsFailedPrecondition(undelete::LiveObject(api, *last).status());
}

absl::Status CheckSameCluster(const Context& context, const UndeleteRequest& request,
                              const undelete::Plan& plan, undelete::Api& api,
                              const std::string& server) {
  const absl::StatusOr<std::string> uid = undelete::ClusterUid(api);
  if (!uid.ok() && !absl::IsFailedPrecondition(uid.status())) return uid.status();
  if (uid.ok() && !uid->empty() && *uid == plan.cluster_uid) return absl::OkStatus();

  if (!uid.ok() && !request.allow_other_cluster && IsLockedOut(plan, api)) {
    return Failure(kUnsafe,
                   text::Escape(fmt::format(
                       "the kubeconfig's user has no access to {}: {}. If its role or binding was "
                       "deleted, use a user of system:masters, such as kubeadm's super-admin.conf",
                       server, base::Message(uid.status()))));
  }
  const std::string why =
      !uid.ok()
          ? fmt::format("its namespace kube-system cannot be read: {}", base::Message(uid.status()))
      : uid->empty() ? "it has no namespace kube-system"
      : plan.cluster_uid.empty()
          ? "the backups have no namespace kube-system to compare with"
          : fmt::format("its namespace kube-system has the UID {}, not {}", *uid, plan.cluster_uid);
  const std::string doubt = text::Escape(
      fmt::format("{} may be another cluster than {}: {}", server, context.cluster.name, why));
  if (!request.allow_other_cluster) {
    return Failure(kUnsafe, doubt + "; if it is meant, add --allow-other-cluster");
  }
  context.messages.Warn(doubt);
  return absl::OkStatus();
}

// Whether no more than the status has changed between the two.
bool SameSettings(const nlohmann::json& metadata, const nlohmann::json& other) {
  const auto same = [&](const char* field) {
    return kube::At(metadata, field) == kube::At(other, field);
  };
  return same("resourceVersion") || (metadata.contains("generation") && same("uid") &&
                                     same("generation") && same("labels") && same("annotations"));
}

// If the mistake is newer than the backups, the deletion or change that they hold is another one.
absl::Status CheckBackupsHaveMistake(const Deletions& deletions, const undelete::Plan& plan,
                                     undelete::Api& api, int64_t revision) {
  const bool last_change = !deletions.newest_metadata.is_null();
  const auto named = std::ranges::find(plan.steps, true, &undelete::Step::named);
  if (named == plan.steps.end() || !(last_change || deletions.alive_again)) return absl::OkStatus();
  ASSIGN_OR_RETURN(const nlohmann::json live, undelete::LiveObject(api, *named));
  const bool alive = !live.is_null() && !undelete::IsTerminating(live);
  if (alive &&
      (!last_change || SameSettings(deletions.newest_metadata, kube::At(live, "metadata")))) {
    return absl::OkStatus();
  }
  return Failure(kGap, fmt::format("the backups do not have the newest {} of {} yet: run again in "
                                   "a moment, or use --at latest; "
                                   "--at {} undoes the newest one that they have",
                                   alive ? "change" : "deletion",
                                   text::Escape(kube::DisplayName(named->key)), revision));
}

absl::Status OutcomeOf(const undelete::Report& report, bool applied) {
  size_t failed = 0;
  Exit exit = kUsage;
  for (const undelete::Item& item : report.items) {
    if (item.action != undelete::Action::kFail) continue;
    ++failed;
    if (exit == kUsage) exit = ExitOf(absl::Status(item.error, ""));
  }
  if (failed == 0) return absl::OkStatus();
  return Failure(exit, fmt::format("{} {} restored; the command can be repeated once that is fixed",
                                   text::Counted(failed, "object"),
                                   !applied      ? "cannot be"
                                   : failed == 1 ? "was not"
                                                 : "were not"));
}

absl::StatusOr<UndeleteResult> RevertChange(const Context& context, const Backups& backups,
                                            const UndeleteRequest& request, ObjectReader& reader,
                                            std::optional<undelete::Kubeconfig> kubeconfig) {
  ASSIGN_OR_RETURN(const FoundChange found, FindOneChange(context, backups, request, reader));
  UndeleteResult result{.first_revision = request.change - 1,
                        .last_revision = request.change - 1,
                        .change = request.change};
  std::unique_ptr<undelete::Api> api;
  if (kubeconfig.has_value()) {
    const auto note = [&](const std::string& line) { context.messages.Note(text::Escape(line)); };
    result.server = kubeconfig->server;
    ASSIGN_OR_RETURN(api, undelete::ConnectApi(*std::move(kubeconfig),
                                               {.retry_for = request.retry_for, .on_retry = note}));
    RETURN_IF_ERROR(CheckSameCluster(context, request, {.cluster_uid = found.cluster_uid}, *api,
                                     result.server));
    result.applied = request.apply;
  }
  result.report = undelete::RevertOneChange(found.change, api.get(), !result.applied);
  result.outcome = result.report.items[0].error == absl::StatusCode::kAborted
                       ? Failure(kUnsafe,
                                 "nothing was changed: edit those fields by hand, or revert the "
                                 "whole object with --at")
                       : OutcomeOf(result.report, result.applied);
  return result;
}

absl::StatusOr<UndeleteResult> UndeleteFrom(const Context& context, const Backups& all,
                                            const UndeleteRequest& request,
                                            std::optional<undelete::Kubeconfig> kubeconfig,
                                            const absl::Status& caught_up = absl::OkStatus()) {
  if (request.change != 0)
    RETURN_IF_ERROR(CheckOneHistoryHas(context, all, request.timeline, request.change));
  Backups backups = all;
  // A point that is typed chooses its history itself.
  if (request.at.empty()) ops::FollowOneHistory(context, request.timeline, &backups);
  UndeleteResult result;
  ASSIGN_OR_RETURN(ObjectReader reader, ObjectReader::Open(context, backups, request.options));
  if (request.change != 0)
    return RevertChange(context, backups, request, reader, std::move(kubeconfig));
  ASSIGN_OR_RETURN(const Deletions deletions,
                   FindDeletions(context, backups, request, reader, &result));
  if (request.at.empty()) {
    RETURN_IF_ERROR(
        ops::CheckOneHistory(context, all, deletions.timeline, !request.timeline.empty()));
  }
  ASSIGN_OR_RETURN(const undelete::Plan plan,
                   PlanUndelete(context, backups, request, deletions, reader));
  if (!kubeconfig.has_value()) {
    result.report = undelete::Preview(plan);
    result.outcome = OutcomeOf(result.report, /*applied=*/false);
    return result;
  }

  const auto note = [&](const std::string& line) { context.messages.Note(text::Escape(line)); };
  result.server = kubeconfig->server;
  ASSIGN_OR_RETURN(const std::unique_ptr<undelete::Api> api,
                   undelete::ConnectApi(*std::move(kubeconfig),
                                        {.retry_for = request.retry_for, .on_retry = note}));
  RETURN_IF_ERROR(CheckSameCluster(context, request, plan, *api, result.server));
  if (request.into_namespace.empty()) {
    RETURN_IF_ERROR(CheckBackupsHaveMistake(deletions, plan, *api, result.first_revision));
  }
  RETURN_IF_ERROR(caught_up);  // which says nothing if it is another cluster

  result.applied = request.apply;
  result.report = undelete::Execute(plan, *api,
                                    {.dry_run = !request.apply,
                                     .replace = request.replace,
                                     .unstick = request.unstick,
                                     .wait = request.wait,
                                     .retry_for = request.retry_for,
                                     .on_note = note});
  result.outcome = OutcomeOf(result.report, result.applied);
  return result;
}

}  // namespace

absl::StatusOr<UndeleteResult> Undelete(const Context& context, const Backups& backups,
                                        const UndeleteRequest& request) {
  RETURN_IF_ERROR(CheckUndeleteRequest(request));
  if (request.kubeconfig.empty()) return UndeleteFrom(context, backups, request, std::nullopt);
  ASSIGN_OR_RETURN(const undelete::Kubeconfig kubeconfig, LoadKubeconfig(request));
  Backups later = backups;
  const absl::Status caught_up = AwaitArchive(context, request, kubeconfig, &later);
  if (!caught_up.ok() && ExitOf(caught_up) != kGap) return caught_up;
  absl::StatusOr<UndeleteResult> result =
      UndeleteFrom(context, later, request, kubeconfig, caught_up);
  if (!caught_up.ok()) return result;

  // A deletion of a moment ago reaches the stores with the next segment.
  const base::Duration lag = context.cluster.policy.segment_every;
  if (result.ok() || ExitOf(result.status()) != kGap || !request.at.empty() || lag.count() == 0)
    return result;
  std::this_thread::sleep_for(std::min<base::Duration>(lag, kArchiveWaitMax) +
                              std::chrono::seconds(1));
  RETURN_IF_ERROR(later.Reload());
  return UndeleteFrom(context, later, request, kubeconfig);
}

nlohmann::json ToJson(const UndeleteResult& result) {
  nlohmann::json objects = nlohmann::json::array();
  for (const undelete::Item& item : result.report.items) {
    objects.push_back({{"action", undelete::ActionName(item.action)},
                       {"object", kube::TypeAndName(item.key)},
                       {"namespace", item.key.ns},
                       {"group", item.key.group},
                       {"resource", item.key.resource},
                       {"name", item.key.name},
                       {"detail", item.detail}});
    if (!item.diff.empty()) objects.back()["diff"] = item.diff;
  }
  nlohmann::json json = {{"applied", result.applied},
                         {"server", result.server},
                         {"objects", std::move(objects)},
                         {"warnings", result.report.warnings}};
  if (result.range) {
    json["since_revision"] = result.first_revision;
    json["until_revision"] = result.last_revision;
  } else {
    json["revision"] = result.first_revision;
  }
  if (result.change != 0) json["change_revision"] = result.change;
  if (result.deletion.has_value()) {
    json["deletion_revision"] = result.deletion->revision;
    json["deletion_time"] = base::Rfc3339(result.deletion->time);
  }
  return json;
}

}  // namespace history
