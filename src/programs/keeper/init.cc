// init: keys and a configuration that has passed the checks, in one command.
#include "ops/init.h"

#include <fmt/format.h>

#include "check.h"
#include "commands.h"
#include "ops/host.h"
#include "source.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kInitFlags[] = {
    {.name = "endpoints",
     .type = FlagType::kStringList,
     .help = "the client URLs of all members (detected on a kubeadm host)"},
    {.name = "store", .help = "where backups go: a directory or s3://BUCKET/PREFIX"},
    kStoreOption,
    {.name = "dir",
     .default_value = ops::kDefaultConfigDir,
     .help = "the directory for the keys and keeper.yaml"},
    {.name = "state-dir",
     .help = "the state directory (DIR/state, or /var/lib/engram-keeper with the default --dir)"},
    {.name = "name", .default_value = "etcd", .help = "the cluster's name in the store"},
    {.name = "policy",
     .default_value = "production",
     .help = "dev, staging, production or critical"},
    kCaCert,
    kClientCert,
    kClientKey,
    {.name = "user", .help = "the user to log in as, where auth is enabled"},
    {.name = "password-file", .help = "the file with that user's password"},
    kTrustedSigner,
    {.name = "host-root",
     .default_value = "/",
     .help = "the directory that contains the host's /etc/kubernetes"},
};

std::string NextStepsText(const std::string& path, const ops::FirstKeys& keys,
                          const std::string& store) {
  const auto key = [](const ops::KeyFile& file) {
    return text::Escape(file.path) + (file.is_new ? "" : " (existing, reused)");
  };
  const std::string command = path == base::JoinPath(ops::kDefaultConfigDir, "keeper.yaml")
                                  ? "engram-keeper"
                                  : "engram-keeper --config " + text::ShellQuote(path);
  return fmt::format(
      "\nconfiguration  {}\nidentity       {}\nsigning key    {}\n\n"
      "Put these in the safe, away from this host. Without an identity no backup can be "
      "decrypted.\n"
      "  1. the file {}; then delete it here\n"
      "  2. the signer (public signing key): {}\n"
      "  3. the store's location, {}, and its credentials\n\n"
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
  const std::vector<ops::StoreLocation> stores = StoresOfFlags(invocation);
  ops::InitRequest request{.dir = flags.String("dir"),
                           .state_dir = flags.String("state-dir"),
                           .store = stores.empty() ? ops::StoreLocation() : stores.back(),
                           .cluster = AccessOfFlags(flags),
                           .trusted_signers = flags.List(kTrustedSigner.name)};
  request.cluster.name = flags.String("name");
  request.cluster.policy = flags.String("policy");
  request.cluster.user = flags.String("user");
  request.cluster.password_file = ops::AbsolutePath(flags.String("password-file"));
  if (Given(flags, "host-root")) request.host_root = flags.String("host-root");

  const auto result = ops::Init(session.env, request);
  if (!result.ok()) return Fail(result.status());
  Print(session, ops::ToJson(*result), [&] {
    if (!result->outcome.ok()) return ChecksTable(result->checks);
    return ChecksTable(result->checks) +
           NextStepsText(result->config_path, result->keys, result->store);
  });
  return Fail(result->outcome);
}

}  // namespace

Command InitCommand() {
  return {.name = "init",
          .usage = "[--endpoints URLS] --store PATH|s3://BUCKET/PREFIX [--dir DIR]",
          .summary = "Create keys and a configuration, and check them",
          .flags = kInitFlags,
          .run = RunInit};
}

}  // namespace keeper
