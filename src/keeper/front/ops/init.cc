#include "ops/init.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "agent/local_member.h"
#include "base/status.h"
#include "config/deployment.h"
#include "config/load.h"
#include "ledger/store_id.h"
#include "ops/backups.h"
#include "ops/error.h"
#include "ops/first_config.h"
#include "ops/first_kit.h"
#include "ops/host.h"
#include "ops/join.h"
#include "ops/kit.h"
#include "repository/repository.h"
#include "repository/setup_records.h"
#include "repository/store_contents.h"
#include "stores/mount_point.h"
#include "stores/s3_credentials.h"
#include "x509/pem_files.h"
#include "x509/system_bundles.h"

namespace ops {
namespace {

constexpr base::Duration kStoreIdTimeout = std::chrono::minutes(1);

// The image that has the keeper, from the same registry and of the same version as the member's.
std::string KeeperImageFor(std::string member) {
  constexpr std::string_view kServerOnly = "engram-server/etcd:";
  if (const size_t at = member.find(kServerOnly); at != std::string::npos) {
    member.replace(at, kServerOnly.size(), "engram/etcd:");
    return member.substr(0, member.find('@'));  // a digest would be the server image's
  }
  const bool has_keeper = member.find("engram") != std::string::npos &&
                          member.find("engram-server/") == std::string::npos;
  return has_keeper ? member : DefaultImage();
}

// Empty if `init` writes none.
std::string DaemonPath(Daemon daemon, const std::string& root) {
  if (daemon == Daemon::kByHand) return "";
  return root + (daemon == Daemon::kStaticPod
                     ? "/etc/kubernetes/manifests/engram-keeper.yaml"
                     : "/etc/systemd/system/engram-keeper.service.d/init.conf");
}

// Completes `first` with the keys.
absl::StatusOr<FirstKeys> AddKeys(repository::Environment env, const InitRequest& request,
                                  const std::string& dir, FirstConfig* first) {
  const std::vector<std::string> others =
      request.recipients.empty() ? EarlierRecipients(env.files, dir) : request.recipients;
  KeySources sources{.recovery = others.empty()};
  if (!request.join.empty()) {
    const auto shared = KeysToJoin(env, request.join, *first);
    if (!shared.ok()) return base::Annotate(shared.status(), "--join");
    sources.shared = *shared;
  }
  ASSIGN_OR_RETURN(FirstKeys keys, EnsureKeys(env, dir, sources));
  std::vector<std::string> recipients = {keys.identity.public_key};
  if (sources.recovery) recipients.push_back(keys.recovery.public_key);
  for (const std::string& given : others) {
    if (std::ranges::count(recipients, given) == 0) recipients.push_back(given);
  }
  first->config.encryption = {.recipients = recipients, .identity_file = keys.identity.path};
  first->config.signing_key_file = keys.signing.path;
  return keys;
}

// A daemon that the kubelet or systemd starts has neither this shell's variables nor its home.
absl::Status AddS3Credentials(base::Files& files, Daemon daemon, const std::string& dir,
                              config::Store* store, CheckResult& checks) {
  if (store->type != config::Store::Type::kS3) return absl::OkStatus();
  const config::Secret::Source source = store->credentials.source;
  if (store->role != config::Store::Role::kNone) return absl::OkStatus();
  if (store->credentials.given() && source != config::Secret::Source::kEnvironment) {
    return absl::OkStatus();
  }
  const std::string id = stores::EnvironmentVariable("AWS_ACCESS_KEY_ID");
  const vault::Secret key(stores::EnvironmentVariable("AWS_SECRET_ACCESS_KEY"));
  const bool lasting = !store->credentials.given() && store->profile.empty() && !id.empty() &&
                       !key.view().empty() &&
                       stores::EnvironmentVariable("AWS_SESSION_TOKEN").empty();
  const std::string what = "store " + store->name;
  constexpr std::string_view kLack =
      "its credentials come from this shell's environment or home, which the daemon's unit or pod "
      "does not have: put aws_access_key_id and aws_secret_access_key into a file, and";
  if (daemon == Daemon::kByHand) {
    checks.Warning(what, fmt::format("{} add `credentials_file: FILE` to the store", kLack));
  } else if (!lasting) {
    checks.Failed(what, fmt::format("{} give --store-option credentials_file=FILE", kLack));
  } else {
    const std::string path = base::JoinPath(dir, "s3-credentials");
    const vault::Secret text(
        fmt::format("aws_access_key_id = {}\naws_secret_access_key = {}\n", id, key.view()));
    RETURN_IF_ERROR(base::WriteFileAtomically(files, path, text.view(), 0600));
    store->credentials = {.source = config::Secret::Source::kFile, .where = path};
    checks.Ok(what, "the credentials of this shell are saved for the daemon in " + path);
  }
  return absl::OkStatus();
}

// The daemon does not have this shell's variables either.
bool LosesAuthorities(Daemon daemon, const std::string& url, const std::string& ca_file) {
  const bool named = !stores::EnvironmentVariable("SSL_CERT_FILE").empty() ||
                     !stores::EnvironmentVariable("SSL_CERT_DIR").empty();
  return named && daemon != Daemon::kByHand && url.starts_with("https://") && ca_file.empty();
}

absl::Status AddS3Authorities(base::Files& files, Daemon daemon, const std::string& dir,
                              config::Store* store, CheckResult& checks) {
  if (!LosesAuthorities(daemon, store->endpoint, store->ca_file)) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::string pem, x509::SystemRootsPem());
  store->ca_file = base::JoinPath(dir, "s3-ca.crt");
  RETURN_IF_ERROR(base::WriteFileAtomically(files, store->ca_file, pem, 0644));
  checks.Ok("store " + store->name,
            "the CAs of this shell are saved for the daemon in " + store->ca_file);
  return absl::OkStatus();
}

// Whether a keeper has written to the store under the cluster's name, or has been set up for it.
absl::StatusOr<bool> StoreIsInUse(repository::Environment env, const config::Config& config,
                                  const repository::OpenedStore& store) {
  RETURN_IF_ERROR(store.status);
  const std::string& name = config.clusters.front().name;
  ASSIGN_OR_RETURN(const auto clusters, repository::ClustersIn(env, *config.FindStore(store.name)));
  return std::ranges::count(clusters, name) > 0 ||
         ledger::ReadStoreId(*store.store, name, stores::Deadline::In(env.clock, kStoreIdTimeout))
             .ok();
}

// Whether the keepers that use the store have this one's signing key, or one that it trusts.
absl::StatusOr<bool> IsUsedByOwnKeepers(const Backups& unloaded,
                                        const repository::OpenedStore& store) {
  ASSIGN_OR_RETURN(const Backups backups, unloaded.Read({.only_store = store.name}));
  if (!backups.inventory().objects.empty()) return true;
  return repository::HasRetentionOf(backups, *store.store, backups.keys().trusted);
}

// kUnsafe for a name that is taken; the other faults are checks.
absl::Status CheckOtherKeepers(repository::Environment env, const InitRequest& request,
                               const config::Config& config, CheckResult& checks) {
  const config::Cluster& cluster = config.clusters.front();
  const Backups backups = Backups::Of(env, config, cluster);
  bool any_in_use = false;
  for (const repository::OpenedStore& store : backups.Connect()) {
    const std::string what = "store " + store.name;
    const absl::StatusOr<bool> in_use = StoreIsInUse(env, config, store);
    if (!in_use.ok()) checks.Failed(what, base::Message(in_use.status()));
    if (!in_use.value_or(false)) continue;
    any_in_use = true;
    if (!request.join.empty()) continue;
    if (!request.trusted_signers.empty()) {
      checks.Warning(what, fmt::format("it is in use for `{}` already: keepers that still run need "
                                       "this one's signer, and a recipient in common",
                                       cluster.name));
      continue;
    }
    ASSIGN_OR_RETURN(const bool own, IsUsedByOwnKeepers(backups, store));
    if (own) continue;
    return Failure(
        kUnsafe,
        fmt::format("a keeper with other keys uses the name `{}` in {}. For another cluster, give "
                    "another --name. For the same one, run the command in that keeper's file "
                    "join-command, or give --kit if no keeper is left",
                    cluster.name,
                    config::PortableLocation(*config.FindStore(store.name)).location));
  }
  if (!request.join.empty() && !any_in_use && checks.outcome().ok()) {
    checks.Warning("stores",
                   "no other keeper uses any of them; if one is meant to be shared, mount it");
  }
  return absl::OkStatus();
}

// They would stand in the way of --join.
absl::Status RemoveNewKeys(base::Files& files, const FirstKeys& keys) {
  for (const KeyFile* key : {&keys.identity, &keys.recovery, &keys.signing}) {
    if (key->is_new) RETURN_IF_ERROR(files.Remove(key->path));
  }
  return absl::OkStatus();
}

void CheckDrillPrograms(const FirstConfig& first, CheckResult& checks) {
  const config::Drill& drill = first.config.clusters.front().drill;
  if (FindProgram("engram").empty() && FindProgram("etcd").empty()) {
    checks.Warning("drills",
                   "here they start no server, because neither engram nor etcd is on PATH");
  } else if (first.plane.has_value() && drill.kube_apiserver.empty()) {
    checks.Warning("drills",
                   "they leave out the API server, because kube-apiserver is neither running nor "
                   "on PATH: set drill.kube_apiserver");
  }
}

// Gives each store its id, by which the next `init` sees that it is in use. A node that `joins`
// may have the name of one that it replaces, and does not miss what that had on its disk.
void ClaimStores(repository::Environment env, const config::Config& config, bool joins,
                 CheckResult& checks) {
  const config::Cluster& cluster = config.clusters.front();
  for (const repository::OpenedStore& store :
       repository::Repository::Of(env, config, cluster).Connect()) {
    absl::Status claimed = store.status;
    if (claimed.ok()) {
      claimed = ledger::EnsureStoreId(*store.store, cluster.name, std::to_string(env.random.Next()),
                                      stores::Deadline::In(env.clock, kStoreIdTimeout), joins)
                    .status();
    }
    if (!claimed.ok()) checks.Warning("store " + store.name, base::Message(claimed));
  }
  const absl::Status recorded = repository::RecordRetention(Backups::Of(env, config, cluster));
  if (!recorded.ok()) checks.Warning("retention", base::Message(recorded));
}

absl::Status CopyApiServer(base::Files& files, const FirstConfig& first) {
  if (first.api_server_to_copy.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::string program, base::ReadFile(files, first.api_server_to_copy));
  return base::WriteFileAtomically(files, first.config.clusters.front().drill.kube_apiserver,
                                   program, 0700);
}

// Without links, which a pod could not follow.
std::string HostCaBundle(const std::string& root) {
  for (const char* usual : x509::kSystemBundles) {
    std::error_code missing;
    std::string file = std::filesystem::canonical(root + usual, missing);
    if (!missing && file.starts_with(root + "/")) return file;
  }
  return "";
}

absl::Status WriteDaemonFile(repository::Environment env, const InitRequest& request,
                             const FirstConfig& first, const config::Config& config,
                             InitResult* result) {
  if (request.daemon == Daemon::kByHand) return absl::OkStatus();
  result->daemon_path = DaemonPath(request.daemon, first.root);
  if (request.daemon == Daemon::kUnit) {
    RETURN_IF_ERROR(
        base::MakeDirectoriesDurably(env.files, base::DirName(result->daemon_path), 0755));
    const std::string program = FindProgram("engram-keeper");
    std::string text = config::UnitDropInText(config, result->config_path,
                                              program.empty() ? "engram-keeper" : program);
    if (std::ranges::any_of(config.stores, stores::IsOnShare, &config::Store::path)) {
      text +=
          "# A share ignores CAP_DAC_OVERRIDE, and user ids may differ between its "
          "hosts.\nUser=root\nGroup=root\n";
    }
    return WriteNewFile(env, result->daemon_path, text);
  }
  result->image = request.image.empty() ? KeeperImageFor(first.plane->etcd_image) : request.image;
  config::ControlPlane plane = *first.plane;
  plane.member_data_dir = agent::DataDirOfMember(config.clusters.front());
  return WriteNewFile(env, result->daemon_path,
                      config::StaticPodText(config, result->config_path, result->image, plane,
                                            HostCaBundle(first.root)));
}

}  // namespace

std::string DefaultImage() { return "localhost/engram/etcd:3.7.3-engram." ENGRAM_VERSION; }

absl::StatusOr<InitResult> Init(repository::Environment env, InitRequest request) {
  const std::string dir = AbsolutePath(request.dir);
  InitResult result{.config_path = base::JoinPath(dir, "keeper.yaml")};
  const std::string& path = result.config_path;
  if (base::Exists(env.files, path)) {
    return Failure(
        kUnsafe,
        fmt::format("{} exists already: edit it, or give another --dir. To set this host up again, "
                    "as after `kubeadm reset`, move that file away; the keys are kept",
                    path));
  }
  if (!request.join.empty() && request.recipients.empty() && !request.kit.has_value()) {
    return Failure(kUsage, "--join needs --recipient: run the whole command that `init` printed");
  }
  if (!request.kit_signer.empty() && (request.recipients.empty() || request.kit.has_value()))
    return Failure(kUsage, "--kit-signer needs --recipient, and no --kit");
  auto first = MakeFirstConfig(env, request, dir);
  if (!first.ok()) return WithExit(kUsage, first.status());
  if (const std::string file = DaemonPath(request.daemon, first->root);
      !file.empty() && base::Exists(env.files, file)) {
    return Failure(kUnsafe, fmt::format("{} exists already: remove it first", file));
  }
  // With these, `recover` sets up the keeper of a new host. They name keys, and hold none.
  if (auto& bundled = first->config.clusters.front().bundle.paths; !bundled.empty()) {
    bundled.push_back(path);
    if (request.daemon == Daemon::kUnit) bundled.push_back(DaemonPath(request.daemon, first->root));
  }
  RETURN_IF_ERROR(ContinueKit(env, &first->config, &request));
  const auto keys = AddKeys(env, request, dir, &*first);
  if (!keys.ok()) return WithExit(kKey, keys.status());
  result.keys = *keys;
  ASSIGN_OR_RETURN(const std::optional<config::Kit> kit,
                   MakeFirstKit(env, request, dir, *keys, &first->config));
  CheckResult own_checks;
  if (request.recipients.empty() && keys->recovery.path.empty()) {
    own_checks.Warning("keys",
                       "the recovery identity of the earlier `init` stays in use, and the new kit "
                       "lacks it: keep the kit that you stored then");
  }
  for (config::Store& store : first->config.stores) {
    RETURN_IF_ERROR(
        WithExit(kKey, AddS3Credentials(env.files, request.daemon, dir, &store, own_checks)));
    RETURN_IF_ERROR(
        WithExit(kUsage, AddS3Authorities(env.files, request.daemon, dir, &store, own_checks)));
    if (request.daemon != Daemon::kByHand && !store.mount_point.empty() &&
        config::FolderToExpose(store) == store.path) {
      own_checks.Warning("store " + store.name,
                         fmt::format("the daemon may not notice if {} is unmounted: restart it "
                                     "after each remount, or mount the store in a folder of /mnt",
                                     store.mount_point));
    }
  }
  CheckDrillPrograms(*first, own_checks);
  if (const config::Cluster& cluster = first->config.clusters.front();
      !cluster.endpoints.empty() &&
      LosesAuthorities(request.daemon, cluster.endpoints.front(), cluster.tls.ca_file)) {
    own_checks.Warning("cluster " + cluster.name,
                       "the daemon does not have this shell's SSL_CERT_FILE and SSL_CERT_DIR: if "
                       "they name the cluster's CA, give --cacert");
  }

  // What is checked is the text that will be written.
  const std::string yaml = config::FirstConfigText(first->config);
  const auto loaded = config::Parse(yaml, path);
  if (!loaded.ok()) return WithExit(kUsage, loaded.status());
  const config::Config& config = loaded->config;
  for (const config::Store& store : config.stores) {
    RETURN_IF_ERROR(WithExit(kUnreachable, MakeStoreDirectory(env.files, store)));
  }
  result.checks = Check(
      env, config, {.clusters = {&config.clusters.front()}, .config_warnings = loaded->warnings});
  result.checks.Append(own_checks);
  if (result.checks.outcome().ok() && !first->plane.has_value() &&
      HasEncryptedSecrets(env, config.clusters.front())) {
    result.checks.Warning(
        "bundle",
        "Secrets are encrypted, and this host has no API server: run the join command on a control "
        "plane node too, with --host-root /, or no backup has their keys");
  }
  if (result.checks.outcome().ok()) {
    absl::Status fits = CheckOtherKeepers(env, request, config, result.checks);
    const bool reuses_recipients = request.recipients.empty() && request.trusted_signers.empty() &&
                                   !request.kit && !keys->recovery.is_new;
    if (fits.ok() && (reuses_recipients || !request.join.empty()))
      fits = CheckNoneReplaced(env, config);
    if (!fits.ok()) RETURN_IF_ERROR(WithExit(kKey, RemoveNewKeys(env.files, *keys)));
    RETURN_IF_ERROR(fits);
  }
  if (!result.checks.outcome().ok()) {
    result.outcome = Failure(
        kUnreachable,
        fmt::format("{} was not written: fix what FAILED and run init again; it will keep the keys",
                    path));
    return result;
  }

  // Until keeper.yaml exists, `init` can be repeated.
  RETURN_IF_ERROR(WithExit(kUsage, CopyApiServer(env.files, *first)));
  // A keeper whose keys the kit has issued shares them with nobody.
  if (request.kit_signer.empty() || !request.join.empty()) {
    const auto join = WriteJoinCommand(env, request, *first, dir);
    if (!join.ok()) return WithExit(kUsage, join.status());
    result.join = *join;
  }
  if (kit.has_value()) {
    const auto written = WriteKit(env, dir, *kit);
    if (!written.ok()) return WithExit(kUsage, written.status());
    result.kit_path = *written;
    RETURN_IF_ERROR(EnrolFirstKeeper(env, config, request, result.kit_path, result.checks));
  }
  RETURN_IF_ERROR(WithExit(kUsage, WriteNewFile(env, path, yaml)));
  ClaimStores(env, config, !request.join.empty(), result.checks);
  RETURN_IF_ERROR(WithExit(
      kUsage, base::Annotate(WriteDaemonFile(env, request, *first, config, &result),
                             fmt::format("remove {}, fix this and run init again", path))));
  return result;
}

nlohmann::json ToJson(const InitResult& result) {
  nlohmann::json out = {{"checks", ToJson(result.checks)}};
  if (!result.outcome.ok()) return out;
  out.update({{"config", result.config_path},
              {"identity", result.keys.identity.path},
              {"recovery_identity", result.keys.recovery.path},
              {"recovery_kit", result.kit_path},
              {"signing_key", result.keys.signing.path},
              {"signer", result.keys.signing.public_key},
              {"join_command", result.join.text},
              {"join_secret", result.join.secret_path},
              {"daemon_file", result.daemon_path}});
  return out;
}

}  // namespace ops
