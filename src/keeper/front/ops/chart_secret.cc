#include "ops/chart_secret.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "base/base64.h"
#include "base/log.h"
#include "base/status.h"
#include "config/flags.h"
#include "ops/host.h"
#include "ops/init.h"
#include "ops/keeper_keys.h"
#include "ops/kit.h"
#include "ops/kit_source.h"
#include "provision/store_access.h"

namespace ops {
namespace {

// `kubectl apply` copies the manifest into an annotation, of at most 256 KiB.
constexpr size_t kSecretFilesBytesMax = size_t{180} << 10;

bool IsSecretName(std::string_view name) {
  const auto is_plain = [](char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'); };
  return !name.empty() && name.size() <= 253 && is_plain(name.front()) && is_plain(name.back()) &&
         std::ranges::all_of(name, [&](char c) { return is_plain(c) || c == '-' || c == '.'; });
}

// Those that were given, or else the kit's; with the options that the kit has for them.
absl::StatusOr<std::vector<StoreLocation>> StoresOfRelease(repository::Environment env,
                                                           const ChartSecretRequest& request) {
  std::vector<StoreLocation> listed;
  if (base::Exists(env.files, request.kit)) {
    ASSIGN_OR_RETURN(
        const config::Config of_kit,
        ConfigOfKitAsItIs(
            env,
            {.path = AbsolutePath(request.kit),
             .bucket_options = WithAccess({.location = "s3://"}, request.bucket_options).options}));
    if (const config::Cluster* const cluster = of_kit.FindCluster(request.cluster))
      listed = PortableStores(of_kit, *cluster);
  }
  if (listed.empty() && (request.stores.empty() || request.renewal.has_value())) {
    return Failure(kUsage,
                   fmt::format("{} has no cluster `{}`: to add it, give --store, and no --rotate",
                               request.kit, request.cluster));
  }
  std::vector<StoreLocation> stores = StoresOfKit(listed, request.stores, request.bucket_options);
  if (stores.size() == 1) return stores;
  return Failure(kUsage, "the chart takes one store: give one --store");
}

absl::StatusOr<provision::StoreAccess> AccessOfPods(repository::Environment env,
                                                    const StoreLocation& where) {
  ASSIGN_OR_RETURN(const config::Store store, ParseStore(env, where));
  if (store.type != config::Store::Type::kS3) {
    return Failure(kUsage, fmt::format("{} is a directory, which pods do not share: give --store "
                                       "s3://BUCKET/PREFIX",
                                       where.location));
  }
  ASSIGN_OR_RETURN(
      provision::StoreAccess access,
      provision::AccessOfThisMachine(env, {store}, base::JoinPath(kDefaultConfigDir, "s3")));
  for (const provision::StoreFile& file : access.files) {
    if (file.put.file.content.size() <= kSecretFilesBytesMax) continue;
    return Failure(kUsage, fmt::format("{}: over 180 KiB do not fit into the Secret: give only the "
                                       "bucket's CA, with --store-option ca_file=FILE",
                                       file.what));
  }
  return access;
}

// At once, since the command may yet fail.
void TellOfNewKit(const OpenedKit& kit, Messages& messages) {
  if (!kit.must_be_saved) return;
  messages.Note(fmt::format(
      "store the recovery kit {} outside the cluster, for example in a password manager, in the "
      "place of any earlier one. If the Secret is lost, nothing else can decrypt the backups",
      kit.path));
}

// There is no keeper to wait for: the pods get their keys when the Secret is applied.
absl::StatusOr<OpenedKit> RotateRelease(const Context& context, Renewal why) {
  ASSIGN_OR_RETURN(OpenedKit kit, BeginRotation(context, why, {{.cluster = context.cluster.name}}));
  TellOfNewKit(kit, context.messages);
  for (const config::Cluster& cluster : kit.config.clusters) {
    const bool is_other = cluster.name != context.cluster.name;
    if (is_other && why != Renewal::kStolen) continue;
    if (is_other && !cluster.unusable.empty()) {
      context.messages.Warn(std::string(
          base::Message(KeepsStolenKeys(cluster.name, Failure(kUnreachable, cluster.unusable)))));
      continue;
    }
    RETURN_IF_ERROR(FinishRotation(kit.ContextOf(context.env, cluster.name, context.messages)));
    if (!is_other) continue;
    context.messages.Warn(fmt::format(
        "new backups of `{}` are not trusted until it has new keys too: run `chart secret` or "
        "`keys rotate` for it with the new kit",
        cluster.name));
  }
  context.messages.Note("apply this Secret, and restart the pods");
  return kit;
}

std::string SecretManifest(const std::string& name,
                           const std::map<std::string, std::string>& files) {
  std::string text =
      fmt::format("apiVersion: v1\nkind: Secret\nmetadata:\n  name: {}\ntype: Opaque\ndata:\n",
                  base::JsonString(name));
  for (const auto& [path, content] : files)
    text += fmt::format("  {}: {}\n", base::BaseName(path), base::EncodeBase64(content));
  return text;
}

}  // namespace

absl::StatusOr<std::string> ChartSecret(repository::Environment env,
                                        const ChartSecretRequest& request, Messages& messages) {
  if (!IsSecretName(request.secret))
    return Failure(kUsage, "--secret: give up to 253 lower-case letters, digits, - and .");
  ASSIGN_OR_RETURN(const std::vector<StoreLocation> stores, StoresOfRelease(env, request));
  ASSIGN_OR_RETURN(const provision::StoreAccess access, AccessOfPods(env, stores.front()));
  const StoreLocation& in_pod = access.stores.front();
  ASSIGN_OR_RETURN(const config::Store store, config::StoreAt(in_pod.location, in_pod.options, {}));
  ASSIGN_OR_RETURN(const config::Cluster cluster,
                   config::ClusterOf({.name = request.cluster, .policy = request.policy}, store));

  absl::StatusOr<OpenedKit> kit;
  if (request.renewal.has_value()) {
    // As `keys rotate`, it goes on with a kit that an interrupted run has replaced.
    OpenedKit given{.path = AbsolutePath(request.kit)};
    ASSIGN_OR_RETURN(
        given.config,
        ConfigOfKit(
            env,
            {.path = given.path,
             .bucket_options = WithAccess({.location = "s3://"}, request.bucket_options).options,
             .wanted = request.cluster},
            messages));
    kit = RotateRelease(given.ContextOf(env, request.cluster, messages), *request.renewal);
  } else {
    kit = AddClusterToKit(env, request.kit, request.cluster, stores, messages);
    if (kit.ok()) TellOfNewKit(*kit, messages);
  }
  RETURN_IF_ERROR(kit.status());
  ASSIGN_OR_RETURN(const KeeperKeys keys, IssueKeys(kit->ContextOf(env, request.cluster, messages),
                                                    "Secret " + request.secret));

  const config::Config config{
      .chart = true,
      .listen = ":9380",
      .encryption = {.recipients = keys.recipients,
                     .identity_file = base::JoinPath(kDefaultConfigDir, "identity")},
      .signing_key_file = base::JoinPath(kDefaultConfigDir, "signing.key"),
      .kit_signer = keys.kit_signer,
      .stores = {store},
      .clusters = {cluster}};
  std::map<std::string, std::string> files = {{"keeper.yaml", config::FirstConfigText(config)},
                                              {config.encryption.identity_file, keys.identity},
                                              {config.signing_key_file, keys.signing_key}};
  for (const provision::StoreFile& file : access.files)
    files[file.put.path] = file.put.file.content;
  return SecretManifest(request.secret, files);
}

}  // namespace ops
