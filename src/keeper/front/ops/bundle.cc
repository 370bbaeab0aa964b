#include "ops/bundle.h"

#include <fmt/format.h>

#include <chrono>
#include <nlohmann/json.hpp>
#include <set>
#include <string_view>
#include <utility>

#include "agent/connect.h"
#include "base/status.h"
#include "client/methods.h"
#include "ops/backups.h"
#include "ops/host.h"
#include "proto/rpc.pb.h"
#include "restore/host_bundles.h"
#include "text/encryption_prefix.h"

namespace ops {
namespace {

// How Secrets are encrypted now, as far as their first page shows.
std::set<std::string> LiveEncryptions(const Context& context) {
  std::set<std::string> prefixes;
  const auto unknown = [&](std::string_view why) {
    context.messages.Warn(
        fmt::format("cannot check how Secrets are encrypted in the cluster: {}", why));
    return prefixes;
  };
  const auto cluster = agent::OpenCluster(context.env, context.cluster);
  if (!cluster.ok()) return unknown(base::Message(cluster.status()));
  etcdserverpb::RangeRequest request;
  request.set_key("/registry/secrets/");
  request.set_range_end("/registry/secrets0");
  request.set_limit(500);
  const auto page =
      (*cluster)->any().Call(client::kRange, request, {.timeout = std::chrono::seconds(5)});
  if (!page.ok()) return unknown(client::ErrorText(page.status()));

  for (const auto& kv : page->kvs()) text::AddEncryptionPrefix(kv.key(), kv.value(), &prefixes);
  return prefixes;
}

absl::StatusOr<const catalog::Object*> ChooseBundle(const Context& context,
                                                    const catalog::Inventory& inventory,
                                                    const std::string& name) {
  if (!name.empty()) {
    if (const catalog::Object* found = FindBundle(inventory, name)) return found;
    return Failure(kGap, fmt::format("--point {}: no such bundle; `list` shows their names", name));
  }
  const auto picked = restore::PickBundle(inventory, ThisHostOf(context));
  if (!picked.ok())
    return WithExit(absl::IsNotFound(picked.status()) ? kGap : kUnsafe, picked.status());
  if (!picked->own) {
    context.messages.Warn(fmt::format(
        "this keeper took no bundle: these are the files of {}, which may be another host",
        restore::OriginOf(*picked->object)));
  }
  if (picked->object != picked->host.all.back()) {
    context.messages.Warn(fmt::format(
        "the newest bundle is incomplete or lacks a key of the newest snapshot: using {}",
        picked->object->name));
  }
  return picked->object;
}

}  // namespace

absl::StatusOr<CheckBundleResult> CheckBundle(const Context& context) {
  const config::Cluster& cluster = context.cluster;
  if (cluster.bundle.paths.empty()) {
    return Failure(
        kUsage,
        fmt::format("cluster {} has no bundle paths: set `bundle.paths` in the configuration",
                    cluster.name));
  }
  CheckBundleResult result;
  ASSIGN_OR_RETURN(result.report, bundle::CheckPaths(cluster.bundle.paths,
                                                     {.now = context.env.clock.Wall(),
                                                      .endpoints = cluster.endpoints,
                                                      .value_prefixes = LiveEncryptions(context)}));
  if (!result.report.Passed())
    result.outcome = Failure(kDamaged, "the control-plane files failed a check");
  return result;
}

const char* LevelName(bundle::Finding::Level level) {
  if (level == bundle::Finding::Level::kOk) return "ok";
  return level == bundle::Finding::Level::kWarning ? "warning" : "FAILED";
}

nlohmann::json ToJson(const bundle::Report& report) {
  nlohmann::json findings = nlohmann::json::array();
  for (const bundle::Finding& f : report.findings) {
    findings.push_back({{"level", LevelName(f.level)}, {"subject", f.subject}, {"text", f.text}});
  }
  nlohmann::json out = {
      {"passed", report.Passed()}, {"certificates", report.certificates}, {"findings", findings}};
  if (report.first_expiry_days.has_value()) out["first_expiry_days"] = *report.first_expiry_days;
  return out;
}

absl::StatusOr<ExtractBundleResult> ExtractBundle(const Context& context,
                                                  const ExtractBundleRequest& request) {
  ASSIGN_OR_RETURN(const Backups backups, OpenBackups(context));
  ASSIGN_OR_RETURN(const catalog::Object* chosen,
                   ChooseBundle(context, backups.inventory(), request.name));
  RecordingFetcher fetcher(context, backups);
  ASSIGN_OR_RETURN(const std::string tar, fetcher.FetchBytes(*chosen));
  auto files = bundle::Extract(tar, request.options);
  if (absl::IsAlreadyExists(files.status())) return WithExit(kUnsafe, files.status());
  RETURN_IF_ERROR(files.status());
  if (!files->owners_kept)
    context.messages.Warn("file owners were not restored: that requires root");
  return ExtractBundleResult{.object = *chosen, .files = *std::move(files)};
}

nlohmann::json ToJson(const ExtractBundleResult& result) {
  return {{"name", result.object.name},
          {"host", *result.object.host},
          {"written", result.files.written},
          {"unchanged", result.files.unchanged},
          {"kept", result.files.kept}};
}

}  // namespace ops
