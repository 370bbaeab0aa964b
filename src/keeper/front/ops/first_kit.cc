#include "ops/first_kit.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "config/keys.h"
#include "ops/authority.h"
#include "ops/backups.h"
#include "ops/kit.h"
#include "ops/kit_source.h"
#include "ops/namesake.h"
#include "ops/setup_records.h"
#include "repository/keyring.h"
#include "repository/store_contents.h"

namespace ops {
namespace {

// Before the configuration is written, its cluster names no stores.
config::Config WithAllStores(config::Config config) {
  config.clusters.front().stores.clear();
  for (const config::Store& store : config.stores)
    config.clusters.front().stores.push_back(store.name);
  return config;
}

// Those of the newest trusted backup; none if there is none. They are only ever used to leave a
// recipient out, so whoever can write to a store cannot add one.
absl::StatusOr<std::vector<std::string>> RecipientsInUse(repository::Environment env,
                                                         const config::Config& config) {
  ASSIGN_OR_RETURN(const Backups backups, Backups::Open(env, config, config.clusters.front()));
  const catalog::Object* newest = nullptr;
  for (const catalog::Object& object : backups.inventory().objects) {
    if (object.pruned || object.recipients->empty()) continue;
    if (newest == nullptr || newest->last_seen.to < object.last_seen.to) newest = &object;
  }
  return newest == nullptr ? std::vector<std::string>() : *newest->recipients;
}

// A kit keeps a replaced identity for the old backups, above the one that has replaced it. The kit
// and the stores must agree, since either may be an old copy.
absl::StatusOr<std::vector<std::string>> RecipientsOfKit(repository::Environment env,
                                                         const config::Kit& kit,
                                                         const config::Config& config) {
  std::vector<std::string> all;
  all.reserve(kit.identities.size());
  for (const vault::Identity& identity : kit.identities)
    all.push_back(identity.recipient().ToString());
  // A command has made that kit, and its last identity, in the place of another.
  if (!kit.replaces.empty()) return std::vector{all.back()};
  // The checks report a store that cannot be read; a new folder does not exist yet.
  const auto in_use = RecipientsInUse(env, config).value_or(std::vector<std::string>());
  if (in_use.empty() && all.size() == 1) return all;
  const auto is_replaced = [&](const std::string& one) {
    return std::ranges::count(in_use, one) == 0;
  };
  if (!is_replaced(all.back())) {
    std::erase_if(all, is_replaced);
    return all;
  }
  return Failure(
      kKey,
      fmt::format("the newest backup does not show that the kit's last identity is in use, so "
                  "it may have been replaced: use the newest kit, or give --recipient with the "
                  "public key for new backups (the kit has {})",
                  fmt::join(all, ", ")));
}

// Of any kit: an unchecked record can only make `init` refuse. The checks report a store that is
// down.
absl::Status CheckRecords(repository::Environment env, const config::Config& config,
                          const InitRequest& request) {
  repository::KitFolders folders(Backups::Of(env, config, config.clusters.front()));
  const std::vector<StoreLocation> stores = PortableStores(config, config.clusters.front());
  for (const vault::VerifyingKey& key : repository::KitsNamedIn(folders)) {
    const auto record = repository::ReadKitRecord(folders, key).value_or(std::nullopt);
    if (!record.has_value()) continue;
    const auto is_replaced = [&](const std::string& recipient) {
      return record->replaced_recipients.contains(recipient);
    };
    const bool has_old_identity =
        request.kit.has_value() && !request.kit->identities.empty() &&
        is_replaced(request.kit->identities.back().recipient().ToString());
    if ((record->kit_replaced && key.ToString() == config.kit_signer) || has_old_identity ||
        std::ranges::any_of(request.recipients, is_replaced)) {
      return Failure(kKey, "`keys rotate` has replaced these keys: use the newest recovery kit");
    }
    const auto was_left = [&](const StoreLocation& store) {
      return record->moving_from == store || std::ranges::count(record->former_stores, store) > 0;
    };
    if (request.stores_of_kit && !record->kit_replaced && std::ranges::any_of(stores, was_left)) {
      return Failure(kUsage, fmt::format("the backups have moved to {}, which the kit lacks: give "
                                         "--store for each store to use",
                                         record->successor.value_or(StoreLocation()).location));
    }
  }
  return absl::OkStatus();
}

absl::Status CheckNameOfInit(repository::Environment env, const config::Config& config,
                             const InitRequest& request) {
  const std::string& name = config.clusters.front().name;
  const config::KitCluster* const listed = request.kit->FindCluster(name);
  const auto has_backups = [&](const config::Store& store) {
    const auto held = repository::ClustersIn(env, store);
    return held.ok() && std::ranges::count(*held, name) > 0;
  };
  if (listed == nullptr || request.stores_of_kit || std::ranges::any_of(config.stores, has_backups))
    return absl::OkStatus();
  std::vector<config::Store> earlier;
  for (const StoreLocation& where : listed->stores) {
    const auto store = ParseStore(env, WithAccess(where, request.stores.back().options));
    if (store.ok()) earlier.push_back(*store);
  }
  return CheckNoNamesake(env, "the kit", name, earlier, IfUnknown::kLost);
}

// With the keys of an earlier `init`, the keeper must stay with the kit that the operator has
// stored. Empty: it has none.
absl::StatusOr<std::string> EarlierKitSigner(repository::Environment env,
                                             const InitRequest& request, const std::string& dir,
                                             const config::Config& config) {
  const std::string command =
      base::ReadFile(env.files, base::JoinPath(dir, "join-command")).value_or("");
  repository::KitFolders folders(Backups::Of(env, config, config.clusters.front()));
  const std::vector<vault::VerifyingKey> kits = repository::KitsNamedIn(folders);
  for (const vault::VerifyingKey& key : kits) {
    if (command.find(key.ToString()) != std::string::npos) return key.ToString();
  }
  if (kits.empty() || !request.recipients.empty() || !command.empty()) return std::string();
  return Failure(kUnsafe,
                 fmt::format("`{}` has a recovery kit already: run `engram-keeper protect` "
                             "where that is, or give it with --kit",
                             config.clusters.front().name));
}

}  // namespace

absl::Status ContinueKit(repository::Environment env, config::Config* config,
                         InitRequest* request) {
  if (!request->kit_signer.empty()) {
    config->kit_signer = config::SignerText(request->kit_signer).value_or("");
    if (config->kit_signer.empty())
      return Failure(kUsage, "--kit-signer: expected the key on the line `kit-signer` of the kit");
  }
  if (request->kit.has_value()) config->kit_signer = request->kit->Signer();
  if (!request->kit.has_value() && request->join.empty()) return absl::OkStatus();
  const config::Config all = WithAllStores(*config);
  RETURN_IF_ERROR(CheckRecords(env, all, *request));
  if (!request->kit.has_value()) return absl::OkStatus();
  RETURN_IF_ERROR(CheckNameOfInit(env, all, *request));
  config::Kit& kit = *request->kit;
  if (request->stores_of_kit) {
    config::Config followed = all;
    Messages unshown;
    RETURN_IF_ERROR(FollowStores(env, request->stores.front().options, unshown,
                                 all.clusters.front().name, &followed));
    if (followed.stores.size() > all.stores.size()) {
      return Failure(kUsage,
                     fmt::format("the keepers also wrote to {}, which the kit lacks: give "
                                 "--store for each store to use",
                                 config::PortableLocation(followed.stores.back()).location));
    }
  }
  if (kit.identities.empty()) return absl::OkStatus();
  const auto of_kit = RecipientsOfKit(env, kit, all);
  if (of_kit.ok()) {
    request->recipients.insert(request->recipients.end(), of_kit->begin(), of_kit->end());
    return absl::OkStatus();
  }
  if (request->recipients.empty()) return of_kit.status();
  // Its identity may be stolen, and then its signing key is too.
  kit.signing.reset();
  config->kit_signer.clear();
  std::erase_if(kit.clusters, [](const config::KitCluster& one) { return one.signers.empty(); });
  return absl::OkStatus();
}

absl::Status CheckNoneReplaced(repository::Environment env, const config::Config& config) {
  ASSIGN_OR_RETURN(const std::vector<std::string> in_use, RecipientsInUse(env, config));
  const auto is_in_use = [&](const std::string& one) {
    return std::ranges::count(in_use, one) > 0;
  };
  const std::vector<std::string>& own = config.encryption.recipients;
  if (in_use.empty() || std::any_of(own.begin() + 1, own.end(), is_in_use)) return absl::OkStatus();
  return Failure(kKey, fmt::format("the newest backup is not encrypted to {}, so that identity may "
                                   "have been replaced: give --recipient with the one in use, or "
                                   "copy the folder of a keeper that runs",
                                   own.back()));
}

absl::StatusOr<std::optional<config::Kit>> MakeFirstKit(repository::Environment env,
                                                        const InitRequest& request,
                                                        const std::string& dir,
                                                        const FirstKeys& keys,
                                                        config::Config* config) {
  if (!request.join.empty() || !request.kit_signer.empty()) return std::optional<config::Kit>();
  const std::string& name = config->clusters.front().name;
  config::Kit kit = request.kit.value_or(config::Kit());
  // One that cannot sign has no way to keep two clusters apart.
  if (!kit.signing.has_value() && kit.FindCluster(name) == nullptr) kit.clusters.clear();
  config::KitCluster& cluster = ClusterOfKit(name, &kit);
  cluster.signers = config->trusted_signers;
  std::erase(cluster.signers, keys.signing.public_key);
  cluster.signers.insert(cluster.signers.begin(), keys.signing.public_key);
  cluster.stores.clear();
  for (const config::Store& store : config->stores)
    cluster.stores.push_back(config::PortableLocation(store));
  if (!keys.recovery.path.empty()) {
    ASSIGN_OR_RETURN(const auto text, vault::ReadSecret(env.files, {.file = keys.recovery.path}));
    ASSIGN_OR_RETURN(kit.identities, vault::ParseIdentities(text.view()));
  }
  if (request.kit.has_value() || repository::OwnerOfBackups(name) != name)
    return std::optional(kit);

  // An `init` that is repeated finds the kit that it has written.
  if (const auto earlier = ReadKit(env.files, base::JoinPath(dir, "recovery-kit")); earlier.ok()) {
    kit.signing = earlier->signing;
    if (config::KitText(kit).view() != config::KitText(*earlier).view()) kit.signing.reset();
  }
  if (!kit.signing.has_value() && !keys.signing.is_new) {
    ASSIGN_OR_RETURN(config->kit_signer,
                     EarlierKitSigner(env, request, dir, WithAllStores(*config)));
    if (!config->kit_signer.empty()) return std::optional(kit);
  }
  if (!kit.signing.has_value()) kit.signing = vault::SigningKey::Generate(env.random);
  config->kit_signer = kit.Signer();
  return std::optional(kit);
}

absl::Status EnrolFirstKeeper(repository::Environment env, const config::Config& config,
                              const InitRequest& request, const std::string& kit_path,
                              CheckResult& checks) {
  ASSIGN_OR_RETURN(const config::Kit kit, ReadKit(env.files, kit_path));
  if (!kit.signing.has_value()) return absl::OkStatus();
  Messages messages([&](const Message& message) { checks.Warning("recovery kit", message.text); });
  const config::Cluster& cluster = config.clusters.front();
  ASSIGN_OR_RETURN(Authority authority, Authority::Begin({env, config, cluster, messages}, kit));
  ASSIGN_OR_RETURN(const auto reader, repository::LoadReaderKeys(env, config));
  ASSIGN_OR_RETURN(const auto writer, repository::LoadWriterKeys(env, config));
  repository::KitRecord& record = authority.record();
  const std::vector<std::string>& recipients = config.encryption.recipients;
  // The keepers that had the earlier one may be lost.
  if (!record.recipient.empty() && record.recipient != recipients.front())
    record.replaced_recipients.insert(record.recipient);
  record.recipient = recipients.front();
  record.other_recipients.assign(recipients.begin() + 1, recipients.end());
  for (const std::string& signer : config.trusted_signers) record.signers.try_emplace(signer);
  record.signers[writer.signing.verifying_key().ToString()] = {repository::HostName(),
                                                               record.recipient};
  const config::KitCluster entry{.name = cluster.name, .stores = PortableStores(config, cluster)};
  record.SetStoresOf(entry.name, entry.stores);
  for (const StoreLocation& store : entry.stores) std::erase(record.former_stores, store);
  if (record.successor.has_value() && std::ranges::count(entry.stores, *record.successor) == 0) {
    record.successor.reset();
    record.moving_from.reset();
  }
  RETURN_IF_ERROR(authority.Keep({reader.identities.front()}));
  RETURN_IF_ERROR(authority.Save());
  if (record.clusters.size() == 1) return absl::OkStatus();

  const KitRequest others{
      .path = kit_path,
      .bucket_options = WithAccess({.location = "s3://"}, request.stores.back().options).options};
  ASSIGN_OR_RETURN(const config::Config of_kit, ConfigOfKitAsItIs(env, others));
  return AnnounceCluster({env, of_kit, of_kit.clusters.front(), messages}, kit, entry).kit_in_use;
}

}  // namespace ops
