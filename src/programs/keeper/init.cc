// init: keys and a configuration that has passed the checks, in one command.
#include <fmt/format.h>

#include <algorithm>

#include "base/status.h"
#include "check.h"
#include "commands.h"
#include "config/flags.h"
#include "config/kubeadm.h"
#include "config/load.h"
#include "ops/first_start.h"
#include "repository/store_contents.h"
#include "source.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr std::string_view kDefaultDir = "/etc/engram-keeper";

constexpr FlagSpec kInitFlags[] = {
    {.name = "endpoints",
     .type = FlagType::kStringList,
     .help = "the client URLs of all members (found by itself on a kubeadm host)"},
    {.name = "store", .help = "where backups go: a folder or s3://BUCKET/PREFIX"},
    kStoreOption,
    {.name = "dir", .default_value = kDefaultDir, .help = "the folder for keys and keeper.yaml"},
    {.name = "state-dir",
     .help = "the state directory (DIR/state, or /var/lib/engram-keeper with the default --dir)"},
    {.name = "name", .default_value = "etcd", .help = "the cluster's name in the store"},
    {.name = "policy", .default_value = "production", .help = "dev, staging, production, critical"},
    kCaCert,
    kClientCert,
    kClientKey,
    {.name = "user", .help = "the user to log in as, where auth is enabled"},
    {.name = "password-file", .help = "the file with that user's password"},
    kTrustedSigner,
    {.name = "host-root",
     .default_value = "/",
     .help = "where the host's /etc/kubernetes is below"},
};

// The cluster as the flags have it, or else as the API server of this host reaches it.
absl::StatusOr<config::Cluster> FirstCluster(const Session& session,
                                             const engramctl::FlagSet& flags,
                                             const config::Store& store) {
  config::ClusterFlags access = AccessOfFlags(flags);
  access.name = flags.String("name");
  access.policy = flags.String("policy");
  access.user = flags.String("user");
  access.password_file = AbsolutePath(flags.String("password-file"));
  if (access.user.find(':') != std::string::npos) {
    return absl::InvalidArgumentError("--user takes a name; the password goes in --password-file");
  }
  // Given endpoints may be those of another cluster than this host's.
  if (!access.endpoints.empty() && !Given(flags, "host-root")) {
    return config::ClusterOf(access, store);
  }

  const std::string root = AbsolutePath(flags.String("host-root"));
  const auto plane = config::FindControlPlane(session.env.files, root == "/" ? "" : root);
  if (!plane.ok()) {
    return base::Annotate(plane.status(), "give --endpoints, or run as root on a kubeadm host");
  }
  const bool discover = access.endpoints.empty();
  if (discover) access.endpoints = plane->endpoints;
  if (access.tls.ca_file.empty()) access.tls.ca_file = plane->tls.ca_file;
  if (access.tls.cert_file.empty() && access.tls.key_file.empty()) {
    access.tls.cert_file = plane->tls.cert_file;
    access.tls.key_file = plane->tls.key_file;
  }
  ASSIGN_OR_RETURN(config::Cluster cluster, config::ClusterOf(access, store));
  if (discover) cluster.endpoints = ops::MemberEndpoints(session.env, cluster);
  cluster.bundle.paths = plane->paths;
  return cluster;
}

// Everything but the keys.
absl::StatusOr<config::Config> FirstConfig(const Session& session, const engramctl::FlagSet& flags,
                                           const std::string& dir) {
  if (flags.String("store").empty()) {
    return absl::InvalidArgumentError("init: give --store, a folder or s3://BUCKET/PREFIX");
  }
  config::Config config{.state_dir = AbsolutePath(flags.String("state-dir"))};
  if (config.state_dir.empty()) {
    config.state_dir = dir == kDefaultDir ? "/var/lib/engram-keeper" : base::JoinPath(dir, "state");
  }
  ASSIGN_OR_RETURN(config.trusted_signers, SignersOfFlags(flags));
  ASSIGN_OR_RETURN(const config::Store store, StoreOfFlags(flags));
  if (!store.path.empty() && (dir + "/").starts_with(store.path + "/")) {
    return absl::InvalidArgumentError(
        "--dir lies in the store, so the keys would travel with the backups: choose another");
  }
  ASSIGN_OR_RETURN(const config::Cluster cluster, FirstCluster(session, flags, store));
  config.stores = {store};
  config.clusters = {cluster};
  return config;
}

// Only its last part: a missing parent may be a disk that is not mounted.
absl::Status MakeStoreFolder(base::Files& files, const config::Store& store) {
  if (store.path.empty() || base::Exists(files, store.path)) return absl::OkStatus();
  RETURN_IF_ERROR(base::Annotate(files.MakeDirectory(store.path, 0700),
                                 "mount the store's disk or create its folder"));
  return files.SyncDirectory(base::DirName(store.path));
}

// Another cluster's backups under the same name would look like a break in this one's history.
void CheckStoreIsUnused(const Session& session, Checks& checks) {
  const config::Store& store = session.config.stores.front();
  const std::string& name = session.config.clusters.front().name;
  const auto clusters = repository::ClustersIn(session.env, store);
  if (!clusters.ok()) {
    return checks.Failed("store " + store.name, std::string(base::Message(clusters.status())));
  }
  if (std::ranges::count(*clusters, name) == 0) return;
  checks.Warning("store " + store.name,
                 fmt::format("it holds backups of `{}` already. If they are this cluster's, add "
                             "their signing key to trusted_signers; if not, change the cluster's "
                             "name before the first backup",
                             name));
}

std::string NextStepsText(const std::string& path, const ops::FirstKeys& keys,
                          const std::string& store) {
  const auto key = [](const ops::KeyFile& file) {
    return text::Escape(file.path) + (file.is_new ? "" : " (was there, kept)");
  };
  const std::string command = path == base::JoinPath(kDefaultDir, "keeper.yaml")
                                  ? "engram-keeper"
                                  : "engram-keeper --config " + text::ShellQuote(path);
  return fmt::format(
      "\nconfiguration  {}\nidentity       {}\nsigning key    {}\n\n"
      "Put these in the safe, away from this host. Without an identity no backup can be opened.\n"
      "  1. the file {}; then delete it here\n"
      "  2. the signer: {}\n"
      "  3. the store, {}, and what it takes to reach it\n\n"
      "Take the first backup, then keep the daemon running:\n  {} backup\n  {} run\n",
      text::Escape(path), key(keys.identity), key(keys.signing), key(keys.recovery),
      keys.signing.public_key, text::Escape(store), command, command);
}

int RunInit(const Invocation& invocation) {
  Session session;
  const int begun = Begin(invocation, &session, 0);
  if (begun != kOk) return begun;
  const engramctl::FlagSet& flags = *invocation.flags;
  if (flags.Changed("config") || flags.String("dir").empty()) {
    return Fail(kUsage, "init writes DIR/keeper.yaml: give --dir DIR");
  }
  const std::string dir = AbsolutePath(flags.String("dir"));
  const std::string path = base::JoinPath(dir, "keeper.yaml");
  if (base::Exists(session.env.files, path)) {
    return Fail(kUnsafe, fmt::format("{} exists already: edit it, or give another --dir", path));
  }
  auto config = FirstConfig(session, flags, dir);
  if (!config.ok()) return Fail(kUsage, base::Message(config.status()));

  const auto keys = ops::EnsureKeys(session.env, dir);
  if (!keys.ok()) return Fail(kKey, base::Message(keys.status()));
  config->encryption = {.recipients = {keys->identity.public_key, keys->recovery.public_key},
                        .identity_file = keys->identity.path};
  config->signing_key_file = keys->signing.path;

  // What is checked is the text that will be written.
  const std::string text = config::FirstConfigText(*config);
  const auto loaded = config::Parse(text, path);
  if (!loaded.ok()) return Fail(kUsage, base::Message(loaded.status()));
  session.config = loaded->config;
  const config::Store& store = session.config.stores.front();
  const absl::Status made = MakeStoreFolder(session.env.files, store);
  if (!made.ok()) return Fail(kUnreachable, base::Message(made));
  Checks checks = CheckAll(session, {&session.config.clusters.front()}, loaded->warnings);
  if (!checks.failed()) CheckStoreIsUnused(session, checks);
  if (checks.failed()) {
    Print(session, {{"checks", checks.Json()}}, [&] { return Table(checks.rows()); });
    return Fail(kUnreachable, fmt::format("{} was not written: fix what FAILED and run init again; "
                                          "it will keep the keys",
                                          path));
  }

  const absl::Status written = ops::WriteNewFile(session.env, path, text);
  if (!written.ok()) return Fail(kUsage, base::Message(written));
  const std::string where = store.path.empty()
                                ? fmt::format("{} at {}", flags.String("store"), store.endpoint)
                                : store.path;
  return Print(session,
               {{"checks", checks.Json()},
                {"config", path},
                {"identity", keys->identity.path},
                {"recovery_identity", keys->recovery.path},
                {"signing_key", keys->signing.path},
                {"signer", keys->signing.public_key}},
               [&] { return Table(checks.rows()) + NextStepsText(path, *keys, where); });
}

}  // namespace

Command InitCommand() {
  return {.name = "init",
          .usage = "[--endpoints URLS] --store PATH|s3://BUCKET/PREFIX [--dir DIR]",
          .summary = "Make keys and a configuration, and check them",
          .flags = kInitFlags,
          .run = RunInit};
}

}  // namespace keeper
