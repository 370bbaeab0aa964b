// init: keys and a configuration that has passed the checks, in one command.
#include "ops/init.h"

#include <fmt/format.h>

#include "base/status.h"
#include "check.h"
#include "commands.h"
#include "ops/host.h"
#include "ops/kit.h"
#include "ops/kit_source.h"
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
    {.name = "kit", .help = "continue the backups of this recovery kit, or add a cluster to it"},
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
    {.name = "kit-signer", .help = "the public signing key of a kit that is elsewhere"},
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
  std::string out =
      fmt::format("\nconfiguration  {}\nidentity       {}\nsigning key    {}\nsigner         {}\n",
                  text::Escape(result.config_path), key(result.keys.identity),
                  key(result.keys.signing), result.keys.signing.public_key);
  if (result.daemon_path.empty()) return out;
  return out + fmt::format("daemon         {}\n", text::Escape(result.daemon_path));
}

std::string KitAdviceText(const ops::InitRequest& request, const ops::InitResult& result) {
  const std::string& identity = result.keys.recovery.path;
  const bool has_identity =
      !identity.empty() || (request.kit.has_value() && !request.kit->identities.empty());
  return fmt::format(
      "recovery kit   {}\n"
      "\nStore the recovery kit outside the cluster, for example in a password manager, with the "
      "credentials of the stores{}.\nIf the nodes are lost, nothing else can decrypt the backups. "
      "Then delete it here:\n  rm {}{}\n",
      text::Escape(result.kit_path),
      has_identity ? ""
                   : ".\nIt has NO private key: also keep your recovery identity, or the earlier "
                     "kit that has it",
      text::ShellQuote(result.kit_path), identity.empty() ? "" : " " + text::ShellQuote(identity));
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
  if (!result.kit_path.empty()) out += KitAdviceText(request, result) + JoinText(result.join);
  return out + StartText(result, request.daemon);
}

absl::Status ContinueKit(const Invocation& invocation, base::Files& files,
                         ops::InitRequest* request) {
  const engramctl::FlagSet& flags = *invocation.flags;
  if (flags.String("kit").empty()) return absl::OkStatus();
  RETURN_IF_ERROR(CheckOneKit(invocation));
  ASSIGN_OR_RETURN(const config::Kit kit, ops::ReadKit(files, flags.String("kit")));
  if (!Given(flags, "name") && kit.clusters.size() > 1)
    return ops::Failure(kUsage, "the kit has several clusters: give --name");
  if (!Given(flags, "name")) request->cluster.name = kit.clusters.front().name;
  const config::KitCluster* const named = kit.FindCluster(request->cluster.name);
  const config::KitCluster& like = named != nullptr ? *named : kit.clusters.front();
  request->stores =
      ops::StoresOfKit(like.stores, StoresOfFlags(invocation), flags.List(kStoreOption.name));
  // The keepers of one cluster must not be trusted for another.
  if (named != nullptr || !kit.signing.has_value()) {
    for (const std::string& signer : like.signers) request->trusted_signers.push_back(signer);
  }
  request->kit = kit;
  request->stores_of_kit = StoresOfFlags(invocation).empty();
  if (!kit.identities.empty() || !request->recipients.empty()) return absl::OkStatus();
  return ops::Failure(kUsage, "the kit has no identity: give its public key with --recipient");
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
                           .kit_signer = flags.String("kit-signer"),
                           .join = flags.String("join"),
                           .image = flags.String("image")};
  if (flags.Bool("static-pod")) request.daemon = ops::Daemon::kStaticPod;
  if (flags.Bool("systemd")) request.daemon = ops::Daemon::kUnit;
  request.cluster.name = flags.String("name");
  request.cluster.policy = flags.String("policy");
  request.cluster.user = flags.String("user");
  request.cluster.password_file = ops::AbsolutePath(flags.String("password-file"));
  if (Given(flags, "host-root")) request.host_root = flags.String("host-root");
  const absl::Status continued = ContinueKit(invocation, session.env.files, &request);
  if (!continued.ok()) return Fail(continued);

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
          .summary = "Create keys, a configuration and the recovery kit",
          .flags = kInitFlags,
          .run = RunInit};
}

}  // namespace keeper
