#include "ops/init.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/status.h"
#include "config/kubeadm.h"
#include "config/load.h"
#include "ops/error.h"
#include "ops/host.h"
#include "repository/store_contents.h"

namespace ops {
namespace {

// The cluster as the request has it, or else as the API server of this host reaches it.
absl::StatusOr<config::Cluster> FirstCluster(repository::Environment env,
                                             const InitRequest& request,
                                             const config::Store& store) {
  config::ClusterFlags access = request.cluster;
  if (access.user.find(':') != std::string::npos) {
    return absl::InvalidArgumentError("--user takes a name; the password goes in --password-file");
  }
  if (!access.endpoints.empty() && !request.host_root.has_value())
    return config::ClusterOf(access, store);

  const std::string root = AbsolutePath(request.host_root.value_or("/"));
  const auto plane = config::FindControlPlane(env.files, root == "/" ? "" : root);
  if (!plane.ok())
    return base::Annotate(plane.status(), "give --endpoints, or run as root on a kubeadm host");
  const bool discover = access.endpoints.empty();
  if (discover) access.endpoints = plane->endpoints;
  if (access.tls.ca_file.empty()) access.tls.ca_file = plane->tls.ca_file;
  if (access.tls.cert_file.empty() && access.tls.key_file.empty()) {
    access.tls.cert_file = plane->tls.cert_file;
    access.tls.key_file = plane->tls.key_file;
  }
  ASSIGN_OR_RETURN(config::Cluster cluster, config::ClusterOf(access, store));
  if (discover) cluster.endpoints = MemberEndpoints(env, cluster);
  cluster.bundle.paths = plane->paths;
  return cluster;
}

// Everything but the keys.
absl::StatusOr<config::Config> FirstConfig(repository::Environment env, const InitRequest& request,
                                           const std::string& dir) {
  if (request.store.location.empty()) {
    return absl::InvalidArgumentError("init: give --store, a directory or s3://BUCKET/PREFIX");
  }
  config::Config first{.state_dir = AbsolutePath(request.state_dir)};
  if (first.state_dir.empty()) {
    first.state_dir =
        dir == kDefaultConfigDir ? "/var/lib/engram-keeper" : base::JoinPath(dir, "state");
  }
  const auto signers = ParseSigners(request.trusted_signers);
  if (!signers.ok()) return base::Annotate(signers.status(), "--trusted-signer");
  first.trusted_signers = *signers;
  ASSIGN_OR_RETURN(const config::Store store, ParseStore(env, request.store));
  if (!store.path.empty() && (dir + "/").starts_with(store.path + "/")) {
    return absl::InvalidArgumentError(
        "--dir is inside the store, so the keys would be stored with the backups: choose another");
  }
  ASSIGN_OR_RETURN(const config::Cluster cluster, FirstCluster(env, request, store));
  first.stores = {store};
  first.clusters = {cluster};
  return first;
}

// Only its last component: a missing parent may be a disk that is not mounted.
absl::Status MakeStoreDirectory(base::Files& files, const config::Store& store) {
  if (store.path.empty() || base::Exists(files, store.path)) return absl::OkStatus();
  RETURN_IF_ERROR(base::Annotate(files.MakeDirectory(store.path, 0700),
                                 "mount the store's disk or create its directory"));
  return files.SyncDirectory(base::DirName(store.path));
}

// Another cluster's backups under the same name would look like a break in this one's history.
void CheckStoreIsUnused(repository::Environment env, const config::Store& store,
                        const std::string& name, CheckResult& checks) {
  const auto clusters = repository::ClustersIn(env, store);
  if (!clusters.ok()) return checks.Failed("store " + store.name, base::Message(clusters.status()));
  if (std::ranges::count(*clusters, name) == 0) return;
  checks.Warning(
      "store " + store.name,
      fmt::format(
          "it holds backups of `{}` already. If they are this cluster's, "
          "trusted_signers must have their public signing key; if not, change the cluster's "
          "name before the first backup",
          name));
}

}  // namespace

absl::StatusOr<InitResult> Init(repository::Environment env, const InitRequest& request) {
  const std::string dir = AbsolutePath(request.dir);
  const std::string path = base::JoinPath(dir, "keeper.yaml");
  if (base::Exists(env.files, path)) {
    return Failure(kUnsafe, fmt::format("{} exists already: edit it, or give another --dir", path));
  }
  auto first = FirstConfig(env, request, dir);
  if (!first.ok()) return WithExit(kUsage, first.status());
  const auto keys = EnsureKeys(env, dir);
  if (!keys.ok()) return WithExit(kKey, keys.status());
  first->encryption = {.recipients = {keys->identity.public_key, keys->recovery.public_key},
                       .identity_file = keys->identity.path};
  first->signing_key_file = keys->signing.path;

  // What is checked is the text that will be written.
  const std::string yaml = config::FirstConfigText(*first);
  const auto loaded = config::Parse(yaml, path);
  if (!loaded.ok()) return WithExit(kUsage, loaded.status());
  const config::Store& store = loaded->config.stores.front();
  const config::Cluster& cluster = loaded->config.clusters.front();
  RETURN_IF_ERROR(WithExit(kUnreachable, MakeStoreDirectory(env.files, store)));
  InitResult result{
      .checks =
          Check(env, loaded->config, {.clusters = {&cluster}, .config_warnings = loaded->warnings}),
      .config_path = path,
      .keys = *keys,
      .store = store.path.empty() ? fmt::format("{} at {}", request.store.location, store.endpoint)
                                  : store.path};
  if (result.checks.outcome().ok()) CheckStoreIsUnused(env, store, cluster.name, result.checks);
  if (!result.checks.outcome().ok()) {
    result.outcome = Failure(
        kUnreachable,
        fmt::format("{} was not written: fix what FAILED and run init again; it will keep the keys",
                    path));
    return result;
  }

  RETURN_IF_ERROR(WithExit(kUsage, WriteNewFile(env, path, yaml)));
  return result;
}

nlohmann::json ToJson(const InitResult& result) {
  if (!result.outcome.ok()) return {{"checks", ToJson(result.checks)}};
  return {
      {"checks", ToJson(result.checks)},         {"config", result.config_path},
      {"identity", result.keys.identity.path},   {"recovery_identity", result.keys.recovery.path},
      {"signing_key", result.keys.signing.path}, {"signer", result.keys.signing.public_key}};
}

}  // namespace ops
