#include "dashboard/json_api.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <exception>
#include <limits>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "agent/evidence.h"
#include "base/status.h"
#include "base/time_text.h"
#include "catalog/timetable.h"
#include "changes/describe.h"
#include "config/units.h"
#include "dashboard/jobs.h"
#include "dashboard/members.h"
#include "dashboard/overview.h"
#include "dashboard/search.h"
#include "history/activity.h"
#include "history/changes.h"
#include "history/objects.h"
#include "history/past.h"
#include "history/undelete.h"
#include "history/versions.h"
#include "kube/yaml_text.h"
#include "net/http.h"
#include "ops/command_target.h"
#include "ops/drill.h"
#include "ops/forks.h"
#include "ops/list.h"
#include "ops/point.h"
#include "ops/recover.h"
#include "ops/status.h"
#include "restore/loss.h"
#include "text/escape.h"
#include "text/format.h"
#include "text/times.h"
#include "undelete/describe.h"

namespace dashboard {
namespace {

using Json = nlohmann::json;

constexpr base::Duration kCatalogFreshFor = std::chrono::seconds(2);
// How long the stores may take before requests fail. Pages give the keeper 30 seconds.
constexpr base::Duration kCatalogWaitMax = std::chrono::seconds(20);
// A catalog that took longer is kept for those who try again. Pages do so every 10 seconds.
constexpr base::Duration kLateCatalogFreshFor = std::chrono::seconds(15);
// How long one request may spend on filling the cache.
constexpr base::Duration kIndexBudget = std::chrono::milliseconds(400);
constexpr size_t kVersionsByDefault = 50;
constexpr size_t kVersionsMax = 800;

struct Call {
  const ops::Context& context;
  const ops::Backups& backups;
  const agent::StoreSummary& summary;
  const std::map<std::string, std::string>& parameters;
  base::Duration catalog_age{0};
  bool configured = true;  // as in Source

  std::string Text(const std::string& name, const std::string& otherwise = "") const {
    const auto found = parameters.find(name);
    return found == parameters.end() || found->second.empty() ? otherwise : found->second;
  }
  // The pages show UTC, so a time without a zone is read as UTC, not in the keeper's zone.
  std::string Point(const std::string& name, const std::string& otherwise = "") const {
    std::string typed = Text(name, otherwise);
    if (typed.find_first_not_of("0123456789") == std::string::npos) return typed;
    const auto time = text::ParseTime(typed, context.env.clock.Wall(),
                                      [](std::chrono::seconds) { return std::chrono::seconds(0); });
    return time.ok() ? base::Rfc3339(*time) : typed;
  }
  absl::StatusOr<bool> Flag(const std::string& name) const {
    if (const std::optional<bool> value = config::ParseBool(Text(name, "false"))) return *value;
    return ops::Failure(ops::kUsage, name + ": use true or false");
  }
  absl::StatusOr<size_t> Number(const std::string& name, size_t otherwise) const {
    const std::string typed = Text(name, std::to_string(otherwise));
    size_t number = 0;
    const auto [end, error] = std::from_chars(typed.data(), typed.data() + typed.size(), number);
    if (error == std::errc() && end == typed.data() + typed.size()) return number;
    return ops::Failure(ops::kUsage, name + ": use a whole number");
  }
  // 0: it is not given.
  absl::StatusOr<int64_t> Revision(const std::string& name) const {
    ASSIGN_OR_RETURN(const size_t number, Number(name, 0));
    return static_cast<int64_t>(std::min<size_t>(number, std::numeric_limits<int64_t>::max()));
  }
  ops::StatusResult Status() const { return ops::Status(context, backups, summary, catalog_age); }
  changes::CommandTarget Target() const { return ops::TargetOf(context); }
  // For what reads a range of changes. A restore point chooses its history itself.
  ops::Backups OneHistory() const {
    ops::Backups one = backups;
    ops::FollowOneHistory(context, Text("timeline"), &one);
    return one;
  }
  // For a list, in which what is missing would pass for what never was.
  void WarnOfUnreadStores() const {
    for (const auto& [store, why] : backups.Unreachable()) {
      context.messages.Warn(
          fmt::format("store {} cannot be read, so what only it has is missing here", store));
    }
  }
};

absl::StatusOr<Json> GetStatus(const Call& call) { return ToJson(call.Status()); }

absl::StatusOr<Json> GetOverview(const Call& call) {
  return OverviewJson(call.context.cluster, call.backups.inventory(), call.Status(),
                      call.configured);
}

absl::StatusOr<Json> GetMembers(const Call& call) { return AskMembers(call.context, call.backups); }

absl::StatusOr<Json> GetJobs(const Call& call) {
  const ops::Context& context = call.context;
  const std::string& state_dir = context.config.state_dir;
  return JobsJson(context.cluster, call.backups.inventory(), call.Status(),
                  agent::LoadVerifyRecord(context.env, state_dir, context.cluster.name),
                  agent::LoadProblems(context.env, state_dir, context.cluster.name),
                  call.configured);
}

absl::StatusOr<Json> GetSearch(const Call& call) {
  call.WarnOfUnreadStores();
  return Search(call.context, call.OneHistory(),
                {.text = call.Text("text"),
                 .since = call.Point("since", "24h"),
                 .timeline = call.Text("timeline")});
}

absl::StatusOr<Json> GetBackups(const Call& call) {
  call.WarnOfUnreadStores();
  return ToJson(ops::List(call.backups, {}));
}

absl::StatusOr<Json> GetWindows(const Call& call) { return ToJson(ops::Windows(call.backups)); }

absl::StatusOr<Json> GetDrills(const Call& call) {
  call.WarnOfUnreadStores();
  std::set<std::string> pruned;
  for (const catalog::Object& object : call.backups.inventory().objects) {
    if (object.kind == catalog::Kind::kDrill && object.pruned) pruned.insert(object.name);
  }
  Json drills = ToJson(ops::DrillHistory(call.backups));
  for (Json& drill : drills) {
    if (pruned.contains(drill["report"].get<std::string>())) drill["pruned"] = true;
  }
  return drills;
}

absl::StatusOr<Json> GetDrill(const Call& call) {
  return ops::DrillReport(call.context, call.backups, call.Text("report"));
}

absl::StatusOr<Json> GetRecoveries(const Call& call) {
  return Json{{"reports", ops::RecoveryHistory(call.context, call.backups)},
              {"commands", {{"check", changes::CommandLine(call.Target(), "recover", "--check")}}}};
}

absl::StatusOr<Json> GetTimeline(const Call& call) {
  return Json{{"now", base::Rfc3339(call.context.env.clock.Wall())},
              {"timelines", ToJson(ops::Windows(call.backups))},
              {"snapshots", SnapshotsJson(call.backups.inventory())},
              {"drills", ToJson(ops::DrillHistory(call.backups))},
              {"commands", {{"drill", changes::CommandLine(call.Target(), "drill run", "")}}}};
}

absl::StatusOr<Json> GetPoint(const Call& call) {
  const std::string at = call.Point("at", "latest");
  ASSIGN_OR_RETURN(const catalog::RestorePoint point,
                   ops::FindPoint(call.context, call.backups,
                                  ops::PointRequest{.at = at, .timeline = call.Text("timeline")}));
  const catalog::GoodPoint good{
      .timeline = point.timeline, .revision = point.revision, .time = point.seen.to};
  const std::string flags =
      fmt::format("--timeline {} --to {}", point.timeline.Name(), point.revision);
  Json out = {
      {"timeline", point.timeline.Name()},
      {"revision", point.revision},
      {"time", base::Rfc3339(point.seen.to)},
      {"snapshot_revision", point.base->last_revision},
      {"replayed_revisions", std::max<int64_t>(0, point.revision - point.base->last_revision)},
      {"bytes_to_fetch", point.bytes_to_fetch},
      {"revisions_after", restore::CountLoss(call.backups.inventory(), point, {}).revisions},
      {"commands",
       {{"plan", changes::CommandLine(call.Target(), "plan", flags)},
        {"restore", ops::RestoreCommandFor(call.context, good)}}}};
  if (base::ParseRfc3339(at).has_value()) out["asked_time"] = at;
  return out;
}

absl::StatusOr<Json> GetActivity(const Call& call) {
  return history::ActivityJson(call.context, call.backups, kIndexBudget);
}

absl::StatusOr<Json> GetSizes(const Call& call) {
  return history::SizesJson(call.context, call.backups, kIndexBudget);
}

absl::StatusOr<Json> GetChanges(const Call& call) {
  call.WarnOfUnreadStores();
  history::ChangesRequest request{.since = call.Point("since", "1h"),
                                  .until = call.Point("until"),
                                  .timeline = call.Text("timeline"),
                                  .ns = call.Text("namespace"),
                                  .kind = call.Text("kind")};
  ASSIGN_OR_RETURN(request.deletions_only, call.Flag("deleted"));
  ASSIGN_OR_RETURN(request.all, call.Flag("all"));
  ASSIGN_OR_RETURN(request.limit, call.Number("limit", request.limit));
  ASSIGN_OR_RETURN(const history::ChangesResult result,
                   history::Changes(call.context, call.OneHistory(), request));
  return ToJson(result);
}

// Nothing for a key that holds no Kubernetes object.
absl::StatusOr<std::optional<kube::ObjectKey>> ObjectOfCall(const Call& call) {
  if (call.Text("key").empty())
    return ops::Failure(ops::kUsage, "key is missing: give an etcd key");
  return kube::ParseKey(call.Text("key"));
}

absl::StatusOr<kube::ObjectKey> RequiredObject(const Call& call) {
  ASSIGN_OR_RETURN(const std::optional<kube::ObjectKey> object, ObjectOfCall(call));
  if (object.has_value()) return *object;
  return ops::Failure(ops::kUsage,
                      "key holds no Kubernetes object, and other values are not shown");
}

// The point that `undelete --at` takes to undo the entry; 0: there is none.
int64_t UndoPoint(const history::HistoryResult& history, const history::HistoryEntry& entry) {
  // At its own revision the object is gone, so undelete looks for where its deletion began.
  const bool searches = entry.change.deleted && history.object.has_value() &&
                        !entry.in_snapshot_only && entry.point_before == entry.change.revision - 1;
  return searches ? entry.change.revision : entry.point_before;
}

// Whether `undelete --change` takes the entry. Only those of objects have a diff.
bool IsOneUpdate(const history::HistoryEntry& entry) {
  return !entry.change.deleted && entry.change.version > 1 && !entry.diff.empty() &&
         !entry.routine && entry.skipped == 0;
}

absl::StatusOr<Json> GetHistory(const Call& call) {
  call.WarnOfUnreadStores();
  history::HistoryRequest request{.name = call.Text("key"), .limit_keys = true, .with_diffs = true};
  ASSIGN_OR_RETURN(request.object, ObjectOfCall(call));
  ASSIGN_OR_RETURN(request.until, call.Revision("until"));
  ASSIGN_OR_RETURN(const size_t limit, call.Number("limit", kVersionsByDefault));
  request.limit = std::min(limit, kVersionsMax);
  ASSIGN_OR_RETURN(const catalog::Timeline timeline,
                   history::FindTimeline(call.backups, call.Text("timeline")));
  ASSIGN_OR_RETURN(history::HistoryResult history,
                   history::History(call.context, call.OneHistory(), request, timeline));
  if (history.entries.size() > request.limit) {
    history.more = true;
    history.entries.erase(history.entries.begin(),
                          history.entries.end() - static_cast<std::ptrdiff_t>(request.limit));
  }

  const changes::CommandTarget target =
      history::InTimeline(call.Target(), call.backups.inventory(), timeline);
  Json out = {{"name", changes::NameOf(history.key)},
              {"versions", ToJson(history)},
              {"more", history.more}};
  const std::vector<catalog::Timeline> earlier = history::TimelinesBefore(call.backups, timeline);
  if (!earlier.empty()) out["earlier_timeline"] = earlier.back().Name();
  // Up to here a revision alone does not tell which timeline is meant.
  int64_t ambiguous_until = 0;
  for (const catalog::Timeline& one : earlier) {
    ambiguous_until = std::max(ambiguous_until,
                               catalog::Timetable(call.backups.inventory(), one).newest_revision());
  }
  changes::CommandTarget named = call.Target();
  named.flags.insert(named.flags.end(), {"--timeline", timeline.Name()});
  for (size_t i = 0; i < history.entries.size(); ++i) {
    const history::HistoryEntry& entry = history.entries[i];
    if (IsOneUpdate(entry)) {
      out["versions"][i]["undo_alone"] = changes::CommandLine(
          entry.change.revision <= ambiguous_until ? named : target, "undelete",
          fmt::format("{} --revert --change {}", kube::ShellName(*history.object),
                      entry.change.revision));
    }
    const int64_t at = UndoPoint(history, entry);
    if (at == 0) continue;
    out["versions"][i]["undo_at"] = at;
    out["versions"][i]["undo"] =
        entry.change.deleted
            ? changes::UndeleteCommand(target, history.key, at)
            : changes::UndoCommand(target, {.first_revision = at + 1, .key = history.key});
  }
  if (history.object.has_value()) {
    out["object"] = kube::TypeAndName(*history.object);
    out["namespace"] = history.object->ns;
  }
  return out;
}

absl::StatusOr<Json> GetObject(const Call& call) {
  ASSIGN_OR_RETURN(const kube::ObjectKey key, RequiredObject(call));
  ASSIGN_OR_RETURN(const int64_t version, call.Revision("version"));
  if (version != 0) {
    if (!call.Text("at").empty()) return ops::Failure(ops::kUsage, "give at or version, not both");
    ASSIGN_OR_RETURN(const Json object, history::GetVersion(call.context, call.OneHistory(), key,
                                                            {call.Text("timeline"), version}, {}));
    return Json{{"revision", version}, {"yaml", kube::ToYaml(object)}};
  }
  ASSIGN_OR_RETURN(
      const history::GetResult found,
      history::Get(call.context, call.backups,
                   {.point = {.at = call.Point("at", "latest"), .timeline = call.Text("timeline")},
                    .name = kube::TypeAndName(key),
                    .ns = key.ns}));
  if (found.object_key != key) {
    return ops::Failure(ops::kUsage, "another key has the name of this object: give its version");
  }
  return Json{{"revision", found.revision}, {"yaml", kube::ToYaml(found.object)}};
}

absl::StatusOr<Json> GetDiff(const Call& call) {
  ASSIGN_OR_RETURN(const kube::ObjectKey key, RequiredObject(call));
  history::VersionName from{call.Text("from_timeline")}, to{call.Text("to_timeline")};
  ASSIGN_OR_RETURN(from.revision, call.Revision("from"));
  ASSIGN_OR_RETURN(to.revision, call.Revision("to"));
  if (from.revision == 0 || to.revision == 0) {
    return ops::Failure(ops::kUsage, "give from and to, the revisions of two versions");
  }
  ASSIGN_OR_RETURN(const history::DiffResult result,
                   history::DiffVersions(call.context, call.OneHistory(), key, from, to, {}));
  return Json{{"summary", result.differences[0].summary}, {"diff", result.differences[0].diff}};
}

// Without a kubeconfig it only plans.
absl::StatusOr<Json> GetUndelete(const Call& call) {
  ASSIGN_OR_RETURN(const int64_t change, call.Revision("change"));
  ASSIGN_OR_RETURN(
      const history::UndeleteResult plan,
      history::Undelete(call.context, call.backups,
                        {.query = {.name = call.Text("object"), .ns = call.Text("namespace")},
                         .at = call.Point("at"),
                         .since = call.Point("since"),
                         .until = call.Point("until"),
                         .timeline = call.Text("timeline"),
                         .revert = change != 0,
                         .change = change}));
  Json out = ToJson(plan);
  out["text"] = undelete::Describe(plan.report, {});
  return out;
}

struct Route {
  std::string_view name;
  absl::StatusOr<Json> (*get)(const Call&);
  std::string_view parameters = "";  // separated by blanks
  bool reads_content = false;
};
constexpr Route kRoutes[] = {
    {"status", GetStatus},
    {"overview", GetOverview},
    {"members", GetMembers},
    {"jobs", GetJobs},
    {"backups", GetBackups},
    {"windows", GetWindows},
    {"drills", GetDrills},
    {"recoveries", GetRecoveries},
    {"drill", GetDrill, "report"},
    {"timeline", GetTimeline},
    {"point", GetPoint, "at timeline"},
    {"activity", GetActivity, "", true},
    {"sizes", GetSizes, "", true},
    {"changes", GetChanges, "since until timeline namespace kind deleted all limit", true},
    {"search", GetSearch, "text since timeline", true},
    {"history", GetHistory, "key timeline limit until", true},
    {"object", GetObject, "key at version timeline", true},
    {"diff", GetDiff, "key from from_timeline to to_timeline", true},
    {"undelete", GetUndelete, "object namespace at since until change timeline", true},
};

// "clusters/NAME/RESOURCE"; no route if `path` is anything else.
std::pair<std::string, const Route*> ParsePath(std::string_view path) {
  constexpr std::string_view kPrefix = "clusters/";
  if (!path.starts_with(kPrefix)) return {"", nullptr};
  path.remove_prefix(kPrefix.size());
  const size_t slash = path.find('/');
  for (const Route& route : kRoutes) {
    if (slash != std::string_view::npos && path.substr(slash + 1) == route.name) {
      return {std::string(path.substr(0, slash)), &route};
    }
  }
  return {"", nullptr};
}

// A mistyped filter must not pass for "no filter".
absl::StatusOr<std::map<std::string, std::string>> ParseParameters(const Route& route,
                                                                   std::string_view query) {
  if (!net::PercentDecode(query, /*plus_is_blank=*/true).has_value()) {
    return ops::Failure(ops::kUsage, "the query has a broken percent escape");
  }
  std::map<std::string, std::string> parameters;
  for (const auto& [name, value] : net::ParseQuery(query)) {
    if (name.find(' ') != std::string::npos ||
        fmt::format(" {} ", route.parameters).find(" " + name + " ") == std::string::npos) {
      return ops::Failure(
          ops::kUsage,
          fmt::format("unknown parameter \"{}\"; {} takes: {}", text::Escape(name), route.name,
                      route.parameters.empty() ? "none" : route.parameters));
    }
    if (!parameters.emplace(name, value).second) {
      return ops::Failure(ops::kUsage, fmt::format("the parameter {} is given twice", name));
    }
  }
  return parameters;
}

std::string Serialize(const Json& json) {
  return text::EscapeJson(json.dump(-1, ' ', false, Json::error_handler_t::replace)) + "\n";
}

Response ResponseOf(absl::StatusOr<Json> result, const std::vector<ops::Message>& messages) {
  if (!result.ok()) {
    const ops::Exit exit = ops::ExitOf(result.status());
    const int status = exit == ops::kUsage         ? 400
                       : exit == ops::kGap         ? 404
                       : exit == ops::kUnreachable ? 503
                                                   : 409;
    return ErrorResponse(status, base::Message(result.status()));
  }
  Json body = {{"warnings", Json::array()}, {"notes", Json::array()}};
  body["result"] = *std::move(result);
  for (const ops::Message& message : messages) {
    body[message.level == ops::Message::Level::kWarning ? "warnings" : "notes"].push_back(
        message.text);
  }
  return {.body = Serialize(body)};
}

}  // namespace

Response ErrorResponse(int status, std::string_view message) {
  return {status, Serialize({{"error", message}})};
}

JsonApi::JsonApi(Source source) : source_(std::move(source)) {
  for (const config::Cluster& cluster : source_.config.clusters) slots_.try_emplace(cluster.name);
}

bool JsonApi::ReadsContent(std::string_view path) {
  const Route* route = ParsePath(path).second;
  return route != nullptr && route->reads_content;
}

Response JsonApi::Get(std::string_view path, std::string_view query,
                      const std::atomic<bool>& cancelled) {
  if (path == "clusters") {
    Json clusters = Json::array();
    for (const config::Cluster& cluster : source_.config.clusters) {
      clusters.push_back({{"name", cluster.name}, {"policy", cluster.policy.like}});
    }
    return ResponseOf(std::move(clusters), {});
  }
  const auto [name, route] = ParsePath(path);
  if (route == nullptr) return ErrorResponse(404, "no such resource");
  const config::Cluster* cluster = source_.config.FindCluster(name);
  if (cluster == nullptr) return ErrorResponse(404, "no such cluster; /api/v1/clusters lists them");
  const auto parameters = ParseParameters(*route, query);
  if (!parameters.ok()) return ResponseOf(parameters.status(), {});

  const std::shared_ptr<const Loaded> loaded = Load(*cluster);
  if (!loaded->backups.ok()) {
    if (route->get != GetOverview) return ResponseOf(loaded->backups.status(), {});
    ops::Messages none;
    return ResponseOf(
        UnknownOverviewJson(ops::ConfiguredCommand(ContextOf(*cluster, none), "check"), *cluster,
                            loaded->backups.status(), source_.env.clock.Wall()),
        {});
  }
  ops::Messages messages;
  ops::Context context = ContextOf(*cluster, messages);
  context.cancelled = &cancelled;
  absl::StatusOr<Json> result =
      route->get({context, *loaded->backups, loaded->summary, *parameters,
                  source_.env.clock.Monotonic() - loaded->began, source_.configured});
  std::vector<ops::Message> all = messages.all();
  // Problems of the stores belong to the verdict; with every resource they would only repeat.
  if (route->get == GetStatus || route->get == GetOverview) {
    all.insert(all.begin(), loaded->messages.begin(), loaded->messages.end());
  }
  return ResponseOf(std::move(result), all);
}

ops::Context JsonApi::ContextOf(const config::Cluster& cluster, ops::Messages& messages) const {
  return {.env = source_.env,
          .config = source_.config,
          .cluster = cluster,
          .messages = messages,
          .trust_any_signer = source_.trust_any_signer,
          .source_flags = source_.flags,
          .kit = source_.kit,
          .cancelled = &stopping_};
}

bool JsonApi::IsStale(const Loading& loading) const {
  if (!loading.valid()) return true;
  if (loading.wait_for(base::Duration(0)) != std::future_status::ready) return false;
  const Loaded& loaded = *loading.get();
  const bool late = loaded.ended - loaded.began > kCatalogWaitMax;
  return source_.env.clock.Monotonic() - loaded.ended >=
         (late ? kLateCatalogFreshFor : kCatalogFreshFor);
}

std::shared_ptr<const JsonApi::Loaded> JsonApi::ReadCatalog(const config::Cluster& cluster) const {
  const base::Duration began = source_.env.clock.Monotonic();
  ops::Messages messages;
  absl::StatusOr<ops::Backups> backups;
  agent::StoreSummary summary;
  // An exception would stay in the slot. Its text may quote a value.
  try {
    backups = ops::OpenBackups(ContextOf(cluster, messages), ops::Purpose::kInspect);
    if (backups.ok()) summary = agent::SummarizeStores(*backups);
  } catch (const std::exception&) {
    backups = absl::InternalError("internal error; the command line may still work");
  }
  return std::make_shared<const Loaded>(Loaded{std::move(backups), messages.all(), began,
                                               source_.env.clock.Monotonic(), std::move(summary)});
}

std::shared_ptr<const JsonApi::Loaded> JsonApi::Load(const config::Cluster& cluster) {
  Slot& slot = slots_.at(cluster.name);
  Loading loading;
  base::Duration waited{0};
  {
    const base::MutexLock lock(slot.mutex);
    if (IsStale(slot.loading)) {
      slot.began = source_.env.clock.Monotonic();
      slot.loading =
          std::async(std::launch::async, [this, &cluster] { return ReadCatalog(cluster); }).share();
    }
    loading = slot.loading;
    waited = source_.env.clock.Monotonic() - slot.began;
  }
  if (loading.wait_for(kCatalogWaitMax - waited) == std::future_status::ready) return loading.get();
  return std::make_shared<const Loaded>(Loaded{absl::UnavailableError(fmt::format(
      "a store has not responded for {} ({})", text::SpanText(std::max(waited, kCatalogWaitMax)),
      fmt::join(cluster.stores, " or ")))});
}

void JsonApi::DropStaleCatalogs() {
  for (auto& [name, slot] : slots_) {
    const base::MutexLock lock(slot.mutex);
    if (IsStale(slot.loading)) slot.loading = {};
  }
}

}  // namespace dashboard
