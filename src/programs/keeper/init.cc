// init: keys and a configuration that has passed the checks, in one command.
#include "ops/init.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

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
    {.name = "store", .help = "where backups go: a directory or s3://BUCKET/PREFIX (repeatable)"},
    kStoreOption,
    {.name = "mount-point",
     .type = FlagType::kStringList,
     .help = "a folder with a store that must be mounted (default: those that are)"},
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
    {.name = "recipient",
     .type = FlagType::kStringList,
     .help = "the public key of an existing recovery identity, instead of a new one"},
    {.name = "join", .help = "share the keys of the first keeper: the token or file that it gave"},
    {.name = "listen", .help = "the address of the metrics (default 127.0.0.1:9380)"},
    {.name = "static-pod", .type = FlagType::kBool, .help = "let the kubelet run the daemon"},
    {.name = "image",
     .help = "the static pod's image (default: that of this host's Engram member)"},
    {.name = "systemd",
     .type = FlagType::kBool,
     .help = "fit the daemon's unit to the configuration"},
    {.name = "host-root",
     .default_value = "/",
     .help = "the directory that contains the host's /etc/kubernetes"},
};

std::string FilesText(const ops::InitResult& result) {
  const auto key = [](const ops::KeyFile& file) {
    return text::Escape(file.path) + (file.is_new ? "" : " (existing, reused)");
  };
  std::string out = fmt::format("\nconfiguration  {}\nidentity       {}\nsigning key    {}\n",
                                text::Escape(result.config_path), key(result.keys.identity),
                                key(result.keys.signing));
  if (result.daemon_path.empty()) return out;
  return out + fmt::format("daemon         {}\n", text::Escape(result.daemon_path));
}

std::string StoreInUseText(const ops::InitResult& result) {
  return fmt::format(
      "\nWARNING: another keeper uses this store. With the keys of this one, each would reject the "
      "other's backups,\nand no single recovery identity would open all of them. Instead, before "
      "any backup:\n"
      "  1. move {} away\n"
      "  2. run the command that the first `init` printed; {}/join-command on that node has it\n"
      "If no keeper has that file, run `init` again with --recipient for their recovery key and "
      "--trusted-signer for\ntheir signer (`keys list` there prints both), and add the new signer "
      "to their trusted_signers.\n",
      text::Escape(base::DirName(result.config_path)), ops::kDefaultConfigDir);
}

std::string SafeText(const ops::InitResult& result) {
  const ops::KeyFile& recovery = result.keys.recovery;
  return fmt::format(
      "\nPut these in the safe, away from this host. Without an identity no backup can be "
      "decrypted.\n"
      "  1. {}\n"
      "  2. the signer (public signing key): {}\n"
      "  3. the location of each store, {}, and its credentials\n",
      recovery.path.empty()
          ? "the identity of a --recipient"
          : fmt::format("the file {}{}; then delete it here", text::Escape(recovery.path),
                        recovery.is_new ? "" : " (existing, reused)"),
      result.keys.signing.public_key,
      text::Escape(fmt::format("{}", fmt::join(result.stores, ", "))));
}

std::string JoinText(const ops::JoinCommand& join) {
  const std::string copy =
      join.secret_path.empty()
          ? ""
          : fmt::format(" copy the secret file {} there, and", text::Escape(join.secret_path));
  return fmt::format(
      "\nFor a keeper on each further node,{} run this there (it is saved in {}):\n  {}\n", copy,
      text::Escape(join.path), join.text);
}

std::string StartText(const ops::InitResult& result, ops::Daemon daemon) {
  const std::string command =
      result.config_path == base::JoinPath(ops::kDefaultConfigDir, "keeper.yaml")
          ? "engram-keeper"
          : "engram-keeper --config " + text::ShellQuote(result.config_path);
  if (result.daemon_path.empty()) {
    return fmt::format(
        "\nTake the first backup, then keep the daemon running:\n  {0} backup\n  {0} run\n",
        command);
  }
  if (daemon == ops::Daemon::kUnit) {
    return "\nStart the daemon:\n  systemctl daemon-reload && systemctl enable --now "
           "engram-keeper\n";
  }
  return fmt::format(
      "\nThe kubelet starts the daemon from the image {}. This shows when the cluster is "
      "protected:\n  {} status\n",
      text::Escape(result.image), command);
}

std::string NextStepsText(const ops::InitRequest& request, const ops::InitResult& result) {
  std::string out = FilesText(result);
  if (request.join.empty()) out += SafeText(result);
  if (result.stores_in_use) return out + StoreInUseText(result);
  if (request.join.empty()) out += JoinText(result.join);
  return out + StartText(result, request.daemon);
}

int RunInit(const Invocation& invocation) {
  Session session;
  const int begun = Begin(invocation, &session, 0);
  if (begun != kOk) return begun;
  const engramctl::FlagSet& flags = *invocation.flags;
  if (flags.Changed("config") || flags.String("dir").empty()) {
    return Fail(kUsage, "init writes DIR/keeper.yaml: give --dir DIR");
  }
  if (flags.Bool("static-pod") ? flags.Bool("systemd") : flags.Changed("image")) {
    return Fail(kUsage, "give --static-pod, perhaps with --image, or --systemd");
  }
  ops::InitRequest request{.dir = flags.String("dir"),
                           .state_dir = flags.String("state-dir"),
                           .listen = flags.String("listen"),
                           .stores = StoresOfFlags(invocation),
                           .mount_points = flags.List("mount-point"),
                           .cluster = AccessOfFlags(flags),
                           .trusted_signers = flags.List(kTrustedSigner.name),
                           .recipients = flags.List("recipient"),
                           .join = flags.String("join"),
                           .image = flags.String("image")};
  if (flags.Bool("static-pod")) request.daemon = ops::Daemon::kStaticPod;
  if (flags.Bool("systemd")) request.daemon = ops::Daemon::kUnit;
  request.cluster.name = flags.String("name");
  request.cluster.policy = flags.String("policy");
  request.cluster.user = flags.String("user");
  request.cluster.password_file = ops::AbsolutePath(flags.String("password-file"));
  if (Given(flags, "host-root")) request.host_root = flags.String("host-root");

  const auto result = ops::Init(session.env, request);
  if (!result.ok()) return Fail(result.status());
  Print(session, ops::ToJson(*result), [&] {
    if (!result->outcome.ok()) return ChecksTable(result->checks);
    return ChecksTable(result->checks) + NextStepsText(request, *result);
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
