#include "ops/drill.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <nlohmann/json.hpp>
#include <utility>

#include "agent/evidence.h"
#include "agent/set_up.h"
#include "base/cache_room.h"
#include "base/sha256.h"
#include "base/status.h"
#include "base/time_text.h"
#include "catalog/reach.h"
#include "catalog/windows.h"
#include "drill/drill.h"
#include "kube/decrypter.h"
#include "ledger/copies.h"
#include "ledger/log.h"
#include "maintenance/scratch.h"
#include "ops/command_target.h"
#include "ops/drill_programs.h"
#include "ops/host.h"
#include "ops/live_state.h"
#include "ops/replaced_secrets.h"
#include "repository/drill_results.h"
#include "repository/kit_drills.h"
#include "repository/writer.h"
#include "restore/host_bundles.h"
#include "restore/point_bundle.h"

namespace ops {
namespace {

// Beside twice the db's size for kube-apiserver, and once for the server alone.
constexpr uint64_t kDrillServerBytes = uint64_t{128} << 20;
constexpr uint64_t kDrillApiServerBytes = uint64_t{1} << 30;

catalog::Object ObjectOfReport(const drill::Report& report, const agent::SetUp& tested) {
  catalog::Object object;
  object.kind = catalog::Kind::kDrill;
  object.timeline = report.timeline;
  object.first_revision = object.last_revision = report.revision;
  object.first_seen = object.last_seen = {report.began, report.began + report.Rto()};
  object.note = report.Passed() ? "passed" : "failed";
  object.tested = tested;
  return object;
}

// Stores one form of a report.
absl::Status PutReport(const Backups& backups, const drill::Report& report,
                       const std::string& writer, const std::string& name, const std::string& bytes,
                       const agent::SetUp& tested) {
  catalog::Object object = ObjectOfReport(report, tested);
  object.name = name;
  object.writer = writer;
  object.plain_bytes = object.stored_bytes = bytes.size();
  object.plain_sha256 = object.stored_sha256 = base::DigestToHex(base::Sha256(bytes));
  return backups.Put(std::move(object), stores::BytesContent(bytes));
}

// Reports are stored as they are, so a Fetcher, which decompresses, cannot read them.
absl::StatusOr<std::string> ReadReport(const Context& context, const Backups& backups,
                                       const catalog::Object& report) {
  if (repository::IsKitDrill(report.name))
    return repository::ReadKitDrillReport(backups, report.name);
  absl::Status failure = Failure(kDamaged, report.name + ": no store has it");
  for (const ledger::ReadableStore& from : backups.readable()) {
    if (!report.stores.contains(from.name)) continue;
    absl::StatusOr<std::string> bytes =
        stores::GetBytes(*from.store, report.name, report.stored_bytes,
                         stores::Deadline::ForBytes(context.env.clock, report.stored_bytes));
    if (bytes.ok() && base::DigestToHex(base::Sha256(*bytes)) == report.stored_sha256) return bytes;
    failure =
        base::Annotate(bytes.ok() ? absl::DataLossError("its digest differs") : bytes.status(),
                       fmt::format("{} in store {}", report.name, from.name));
  }
  return failure;
}

// The restore read from whichever store came first. So each store counts only once its own newest
// snapshot has been read back.
agent::SetUp SetUpOfDrill(const Context& context, const Backups& backups,
                          const drill::Report& report, const catalog::Object& snapshot) {
  agent::SetUp tested = agent::SetUpOfSnapshot(backups.inventory(), snapshot);
  if (report.server_started) tested.insert(agent::kServerStarted);
  if (report.api_server_started) tested.insert(agent::kApiServerStarted);
  std::vector<repository::BadCopy> bad;
  for (const ledger::ReadableStore& store : backups.readable()) {
    const catalog::Object* newest =
        agent::NewestSnapshotIn(backups.inventory(), report.timeline, store.name);
    if (newest == nullptr) continue;
    const absl::Status read =
        backups.readable().size() == 1
            ? absl::OkStatus()
            : ledger::CheckCopy(context.env.clock, store, *newest, /*read_back=*/true);
    if (read.ok()) {
      tested.insert(agent::FactOfStore(backups.catalog(), store.name));
      continue;
    }
    context.messages.Warn(
        fmt::format("the drill does not count for store {}: {}", store.name, base::Message(read)));
    bad.push_back({newest->name, store.name, read});
  }
  if (const absl::Status noted = backups.RecordDamage(bad); !noted.ok())
    context.messages.Warn(fmt::format("the damage is not recorded: {}", base::Message(noted)));
  return tested;
}

// What decides whether a later pass ends a failure; see agent/set_up.h.
agent::SetUp ScopeOfDrill(const catalog::Inventory& inventory, const DrillRequest& request,
                          const drill::Options& options, const drill::Report& report) {
  const auto failed = [&](const char* finding) {
    return std::ranges::count(report.findings, finding) > 0;
  };
  agent::SetUp scope;
  if (report.Passed() ? !options.known_keys.empty() : failed("known keys"))
    scope.insert(agent::kKnownKeysChecked);
  if (failed("kube-apiserver") || failed("undecodable objects"))
    scope.insert(agent::kApiServerStarted);
  const catalog::Timeline current = catalog::TimelinesOf(inventory).back();
  if (report.timeline != current ||
      (request.point.at != "latest" &&
       report.revision < catalog::NewestRestorable(catalog::PartsOf(inventory, current)))) {
    if (report.Passed()) scope.insert(agent::kOlderPoint);
  }
  return scope;
}

// Stores the report beside the backups and records it in the log. Returns its name.
absl::StatusOr<std::string> StoreReport(const Context& context, const Backups& backups,
                                        const drill::Report& report,
                                        const catalog::Object& snapshot, agent::SetUp tested) {
  // A host that only reads must not get a writer id.
  RETURN_IF_ERROR(repository::LoadWriterKeys(context.env, context.config).status());
  if (report.Passed()) tested.merge(SetUpOfDrill(context, backups, report, snapshot));
  if (!context.config.kit_file.empty()) {
    return repository::WriteKitDrill(backups,
                                     {ObjectOfReport(report, tested), drill::ReportJson(report)});
  }
  ASSIGN_OR_RETURN(
      const std::string writer,
      repository::ProvenWriterId(context.env, context.config, context.cluster, backups.readable()));
  const ledger::Place place{
      .cluster = context.cluster.name, .timeline = report.timeline, .writer = writer};
  const std::string stem =
      fmt::format("{}/drills/{}-{:08x}", place.Folder(), base::CompactUtc(report.began),
                  context.env.random.Next() & 0xffffffff);
  std::string name = stem + ".json";
  RETURN_IF_ERROR(PutReport(backups, report, writer, name, drill::ReportJson(report), tested));
  RETURN_IF_ERROR(
      PutReport(backups, report, writer, stem + ".html", drill::ReportHtml(report), tested));
  if (!report.Passed()) return name;

  const ledger::Proven proven{.name = snapshot.name,
                              .proof = {.method = catalog::Proof::Method::kRestored,
                                        .to = report.revision,
                                        .against = name,
                                        .at = context.env.clock.Wall()}};
  RETURN_IF_ERROR(backups.Note(report.timeline, {proven}));
  return name;
}

// A restorable revision of a timeline (by default the current one), all equally likely.
absl::StatusOr<int64_t> RandomRevision(const Context& context, const catalog::Inventory& inventory,
                                       const std::optional<catalog::Timeline>& wanted) {
  std::vector<catalog::Window> windows;
  for (const catalog::TimelineWindows& timeline : catalog::FindWindows(inventory)) {
    if (wanted.has_value() ? timeline.timeline == *wanted : timeline.living)
      windows = timeline.windows;
  }
  const auto size = [](const catalog::Window& w) {
    return static_cast<uint64_t>(w.last_revision - w.first_revision + 1);
  };
  uint64_t total = 0;
  for (const catalog::Window& w : windows) total += size(w);
  if (total == 0)
    return Failure(kGap, fmt::format("nothing can be restored yet: run `{}`",
                                     ConfiguredCommand(context, "backup")));

  uint64_t at = context.env.random.Below(total);
  auto window = windows.begin();
  for (; at >= size(*window); ++window) at -= size(*window);
  return window->first_revision + static_cast<int64_t>(at);
}

absl::StatusOr<catalog::RestorePoint> FindDrillPoint(const Context& context, const Backups& backups,
                                                     const PointRequest& request) {
  if (request.at != "random") {
    PointRequest proven = request;
    proven.unproven = Unproven::kSkip;
    return FindPoint(context, backups, proven);
  }
  ASSIGN_OR_RETURN(const auto timeline, ParseTimeline(request.timeline));
  ASSIGN_OR_RETURN(const int64_t revision, RandomRevision(context, backups.inventory(), timeline));
  return FindPoint(context, backups, revision, timeline, {.unproven = Unproven::kSkip});
}

absl::StatusOr<drill::TryKeys> LoadKeysForDrill(std::string_view config) {
  const auto decrypter = std::make_shared<kube::Decrypter>();
  RETURN_IF_ERROR(decrypter->AddConfig(config));
  return drill::TryKeys([decrypter](std::string_view key, std::string_view value) {
    return kube::IsEncrypted(value) ? decrypter->Decrypt(key, value).status() : absl::OkStatus();
  });
}

drill::Options DrillOptions(const config::Cluster& cluster, const DrillRequest& request) {
  const config::Drill& configured = cluster.drill;
  return {.cluster = cluster.name,
          .known_keys = configured.known_keys,
          .lease_ttl_default = cluster.lease_ttl_default,
          .bump = request.bump,
          .bump_to = request.bump_to,
          .kube_apiserver = request.kube_apiserver.value_or(configured.kube_apiserver),
          .control_plane = {.controller_manager = request.kube_controller_manager.value_or(
                                configured.kube_controller_manager),
                            .scheduler = request.kube_scheduler.value_or(configured.kube_scheduler),
                            .kwok = request.kwok.value_or(configured.kwok)},
          .bundle_expected = !cluster.bundle.paths.empty(),
          .endpoints = cluster.endpoints,
          .encryption_config_file = AbsolutePath(request.encryption_config_file),
          .encryption_key_elsewhere = cluster.encryption_key_elsewhere,
          .load_keys = LoadKeysForDrill};
}

// What a flag names is started. Of the configuration's programs, those are left out that could not
// run here, so that a drill still does all the rest.
void ChoosePrograms(const Context& context, const DrillRequest& request,
                    const catalog::Object& snapshot, drill::Options* options) {
  const uint64_t room = base::RoomForCacheBytes();
  if (request.server.has_value()) {
    options->server = *request.server;
  } else if (room < snapshot.plain_bytes + kDrillServerBytes) {
    options->server = absl::ResourceExhaustedError("there is not enough memory for it");
  } else {
    options->server = ServerFor(snapshot, context.cluster.drill.server);
  }
  if (request.kube_apiserver.has_value() || options->kube_apiserver.empty() ||
      room >= 2 * snapshot.plain_bytes + kDrillApiServerBytes) {
    return;
  }
  context.messages.Warn("kube-apiserver is not started: there is not enough memory for it");
  options->kube_apiserver.clear();
}

// What a loss of the cluster would have cost at most when the stores were read. They hear of an
// idle cluster only once a minute, so its quorum is asked whether they lack anything.
base::Duration RpoOfDrill(const Context& context, const Backups& backups, catalog::Time read_at,
                          const catalog::RestorePoint& point) {
  const agent::StoreSummary stores =
      agent::Summarize(context.cluster, backups.catalog(), {}, read_at);
  if (!context.cluster.endpoints.empty()) {
    std::unique_ptr<capture::Cluster> opened;
    const auto live = agent::AskCluster(context.env, context.cluster, {}, &opened);
    if (live.ok() && live->quorum && live->revision == stores.restorable_revision &&
        capture::WhyAnotherHistory(stores.mark, *live).empty() &&
        HasBackedUpState(context, backups.inventory(), *stores.timeline, live->revision)) {
      return base::Duration(0);
    }
  }
  return std::max(base::Duration(0), read_at - stores.complete_until.value_or(point.seen.to));
}

// Those in JSON: the keepers', and among them by their dates the kit's.
std::vector<const catalog::Object*> DrillReportsOf(const Backups& backups) {
  std::vector<const catalog::Object*> reports;
  for (const catalog::Object& o : backups.inventory().objects) {
    if (o.kind == catalog::Kind::kDrill && o.name.ends_with(".json")) reports.push_back(&o);
  }
  for (const catalog::Object& o : backups.catalog().kit_drills) {
    const auto is_later = [&](const auto* one) { return one->last_seen.from > o.last_seen.from; };
    reports.insert(std::ranges::find_if(reports, is_later), &o);
  }
  return reports;
}

}  // namespace

absl::StatusOr<DrillResult> Drill(const Context& context, const DrillRequest& request) {
  const catalog::Time read_at = context.env.clock.Wall();
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context));
  const catalog::Inventory& inventory = backups.inventory();
  ASSIGN_OR_RETURN(const catalog::RestorePoint point,
                   FindDrillPoint(context, backups, request.point));
  drill::Options options = DrillOptions(context.cluster, request);
  if (options.control_plane.Any() && options.kube_apiserver.empty()) {
    return Failure(kUsage, "a controller manager, a scheduler or kwok needs --kube-apiserver");
  }
  const base::Duration rpo = RpoOfDrill(context, backups, read_at, point);
  ChoosePrograms(context, request, *point.base, &options);
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));
  options.scratch_dir = base::JoinPath(folder->path(), "drill");

  // Any host's bundle serves a drill; this host's names the KMS sockets that are here.
  RecordingFetcher fetcher(context, backups);
  const auto picked = restore::PickBundle(inventory, ThisHostOf(context));
  const std::vector<catalog::HostBundles> hosts = restore::HostsNewestFirst(inventory);
  if (!hosts.empty()) {
    const ChosenSecrets secrets = ChooseSecrets(context, backups, fetcher, point);
    restore::HostBundle files =
        ReadBundleWith(secrets, fetcher, picked.ok() ? picked->host : hosts.front(), point);
    // The host of an external etcd member has no encryption configuration.
    const bool keyless = FindBundle(inventory, files.name)->encryptions->size() == 1;
    for (size_t i = 0; keyless && !files.undecryptable.empty() && i < hosts.size(); ++i) {
      restore::HostBundle other = ReadBundleWith(secrets, fetcher, hosts[i], point);
      if (other.unread.empty() && other.undecryptable.empty()) files = std::move(other);
    }
    ASSIGN_OR_RETURN(options.bundle_tar, fetcher.FetchBytes(*FindBundle(inventory, files.name)));
  }

  DrillResult result;
  const auto on_phase = [&](const drill::Phase& phase) {
    if (request.on_phase) request.on_phase(phase);
  };
  ASSIGN_OR_RETURN(result.report,
                   drill::Run(context.env.files, context.env.clock, context.env.random, fetcher,
                              inventory, point, options, on_phase));
  result.report.rpo = rpo;
  // The restore passes over a snapshot that it cannot read.
  const auto used =
      std::ranges::find(inventory.objects, result.report.snapshot, &catalog::Object::name);
  const auto stored = StoreReport(context, backups, result.report,
                                  used != inventory.objects.end() ? *used : *point.base,
                                  ScopeOfDrill(inventory, request, options, result.report));
  if (stored.ok()) {
    result.stored_as = *stored;
  } else {
    context.messages.Warn(
        fmt::format("the report was not stored, so `status` does not count this drill: {}",
                    base::Message(stored.status())));
  }
  const absl::Status recorded =
      repository::RecordDrill(backups, {.began = result.report.began,
                                        .passed = result.report.Passed(),
                                        .rto = result.report.Rto(),
                                        .rpo = result.report.rpo,
                                        .revision = result.report.revision});
  if (stored.ok() && !recorded.ok()) {
    context.messages.Warn(
        fmt::format("`report` will not list this drill: {}", base::Message(recorded)));
  }
  if (!result.report.Passed()) {
    result.outcome =
        Failure(kUnproven, fmt::format("the drill of revision {} failed", point.revision));
  }
  return result;
}

nlohmann::json ToJson(const DrillResult& result) {
  return nlohmann::json::parse(drill::ReportJson(result.report));
}

absl::StatusOr<DrillHistoryResult> DrillHistory(const Context& context) {
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context, Purpose::kInspect));
  return DrillHistory(backups);
}

DrillHistoryResult DrillHistory(const Backups& backups) {
  DrillHistoryResult result;
  for (const catalog::Object* report : DrillReportsOf(backups)) {
    const catalog::Object& o = *report;
    result.drills.push_back({.began = o.last_seen.from,
                             .took = o.last_seen.to - o.last_seen.from,
                             .revision = o.last_revision,
                             .result = o.note,
                             .report = o.name});
  }
  return result;
}

nlohmann::json ToJson(const DrillHistoryResult& result) {
  nlohmann::json out = nlohmann::json::array();
  for (const PastDrill& past : result.drills) {
    out.push_back({{"began", base::Rfc3339(past.began)},
                   {"revision", past.revision},
                   {"rto_seconds", std::chrono::duration<double>(past.took).count()},
                   {"result", past.result},
                   {"report", past.report}});
  }
  return out;
}

absl::StatusOr<nlohmann::json> DrillReport(const Context& context, const Backups& backups,
                                           const std::string& name) {
  const std::vector<const catalog::Object*> objects = DrillReportsOf(backups);
  const auto found = std::ranges::find_if(
      objects, [&](const catalog::Object* o) { return o->name == name && !o->pruned; });
  if (found == objects.end()) {
    return Failure(kGap, fmt::format("{}: no such report; `drill history` lists them", name));
  }
  ASSIGN_OR_RETURN(const std::string bytes, ReadReport(context, backups, **found));
  nlohmann::json report = nlohmann::json::parse(bytes, nullptr, /*allow_exceptions=*/false);
  if (!report.is_object()) return Failure(kDamaged, name + " is not a drill report");
  return absl::StatusOr<nlohmann::json>(absl::in_place, std::move(report));
}

}  // namespace ops
