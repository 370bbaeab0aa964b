// The part of kit.h that adds a cluster to a kit.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/status.h"
#include "ledger/store_id.h"
#include "ops/authority.h"
#include "ops/first_start.h"
#include "ops/host.h"
#include "ops/keeper_keys.h"
#include "ops/kit.h"
#include "ops/kit_source.h"
#include "ops/namesake.h"
#include "repository/store_contents.h"

namespace ops {
namespace {

constexpr base::Duration kNameInUseTimeout = std::chrono::minutes(1);

struct Addition {
  config::Kit kit;
  bool is_new_kit = false;
  OpenedKit opened;                     // has the cluster
  std::vector<StoreLocation> portable;  // the stores that were given
  std::vector<config::Store> earlier;   // in which the kit finds a cluster of that name already
};

absl::StatusOr<Addition> PrepareAddition(repository::Environment env, const std::string& path,
                                         const std::string& name,
                                         const std::vector<StoreLocation>& stores,
                                         const std::string& stand_in) {
  if (stores.empty()) return Failure(kUsage, "give --store");
  Addition addition{.is_new_kit = !base::Exists(env.files, path)};
  config::Config config;
  if (addition.is_new_kit) {
    addition.kit = {.identities = {vault::Identity::Generate(env.random)},
                    .signing = vault::SigningKey::Generate(env.random)};
    ASSIGN_OR_RETURN(config.state_dir, TemporaryStateDir(env.files));
  } else {
    ASSIGN_OR_RETURN(addition.kit, ReadKit(env.files, path));
    RETURN_IF_ERROR(CheckCanSign(addition.kit, path));
    KitRequest request{.path = path};
    for (const StoreLocation& store : stores) {
      if (request.bucket_options.empty())
        request.bucket_options = WithAccess({.location = "s3://"}, store.options).options;
    }
    ASSIGN_OR_RETURN(config, ConfigOfKitAsItIs(env, request));
    if (config.kit_file.empty())
      return Failure(kKey, path + " was replaced by `keys rotate --stolen`: use the new kit");
    if (const config::Cluster* const namesake = config.FindCluster(name)) {
      for (const std::string& store : namesake->stores)
        addition.earlier.push_back(*config.FindStore(store));
    }
  }

  std::vector<std::string> names;
  for (const StoreLocation& where : stores) {
    auto store = ParseStore(env, where);
    if (!store.ok()) return WithExit(kUsage, store.status());
    AddLocations({config::PortableLocation(*store)}, &addition.portable);
    if (store->type == config::Store::Type::kFile && !stand_in.empty()) {
      store->path = AbsolutePath(stand_in);
      store->mount_point.clear();
    }
    std::string added = AddStore(*std::move(store), &config);
    if (std::ranges::count(names, added) == 0) names.push_back(std::move(added));
  }
  auto cluster = config::ClusterOf({.name = name}, *config.FindStore(names.front()));
  if (!cluster.ok()) return WithExit(kUsage, cluster.status());
  cluster->stores = names;
  cluster->verify.every = base::Duration(0);
  if (const config::KitCluster* listed = addition.kit.FindCluster(name))
    cluster->signers = listed->signers;
  std::erase_if(config.clusters, [&](const config::Cluster& one) { return one.name == name; });
  config.clusters.push_back(*std::move(cluster));
  addition.opened = {.path = path, .config = std::move(config)};
  return addition;
}

// A folder that does not exist yet is free.
absl::Status CheckStoreIsFree(const Context& context, const Addition& addition,
                              const config::Store& store) {
  const std::string& name = context.cluster.name;
  const StoreLocation where = config::PortableLocation(store);
  if (store.type == config::Store::Type::kFile && !base::Exists(context.env.files, store.path)) {
    if (base::Exists(context.env.files, base::DirName(store.path))) return absl::OkStatus();
    return Failure(kUnreachable, fmt::format("{} does not exist: mount the store's disk",
                                             base::DirName(store.path)));
  }
  config::Cluster alone = context.cluster;
  alone.stores = {store.name};
  ASSIGN_OR_RETURN(Authority authority,
                   Authority::Begin(ContextFor(context, context.config, alone), addition.kit));
  RETURN_IF_ERROR(authority.CheckNotReplaced());
  if (std::ranges::count(authority.record().former_stores, where) > 0) {
    return Failure(kUnsafe, fmt::format("the backups of `{}` have moved from {} to {}: give that",
                                        name, where.location,
                                        authority.record().successor.value_or(where).location));
  }
  if (!authority.is_new()) return absl::OkStatus();
  const auto id = ledger::ReadStoreId(*authority.folders().stores().front().store, name,
                                      stores::Deadline::In(context.env.clock, kNameInUseTimeout));
  const auto held = repository::ClustersIn(context.env, store);
  if (!held.ok()) return WithExit(kUnreachable, base::Annotate(held.status(), where.location));
  if (!id.ok() && std::ranges::count(*held, name) == 0) return absl::OkStatus();
  return Failure(
      kUnsafe, fmt::format("keepers that {} does not know use the name `{}` in {}. For another "
                           "cluster, give another --name; for the same one, give its kit",
                           addition.is_new_kit ? "a new kit" : context.kit, name, where.location));
}

absl::Status CheckNameOfAddition(const Context& context, const Addition& addition) {
  const auto is_given = [&](const config::Store& store) {
    return std::ranges::count(addition.portable, config::PortableLocation(store)) > 0;
  };
  if (addition.earlier.empty() || std::ranges::any_of(addition.earlier, is_given))
    return absl::OkStatus();
  ASSIGN_OR_RETURN(const Authority authority, Authority::Begin(context, addition.kit));
  if (!authority.is_new()) return absl::OkStatus();
  return CheckNoNamesake(context.env, context.kit, context.cluster.name, addition.earlier,
                         IfUnknown::kInUse);
}

absl::Status CheckAddition(repository::Environment env, const Addition& addition,
                           const std::string& name, Messages& messages) {
  const Context context = addition.opened.ContextOf(env, name, messages);
  for (const std::string& store : context.cluster.stores)
    RETURN_IF_ERROR(CheckStoreIsFree(context, addition, *context.config.FindStore(store)));
  return CheckNameOfAddition(context, addition);
}

}  // namespace

absl::Status CheckClusterFitsKit(repository::Environment env, const std::string& path,
                                 const std::string& cluster,
                                 const std::vector<StoreLocation>& stores, Messages& messages,
                                 const std::string& stand_in,
                                 const std::vector<std::string>& new_hosts) {
  ASSIGN_OR_RETURN(const Addition addition,
                   PrepareAddition(env, AbsolutePath(path), cluster, stores, stand_in));
  RETURN_IF_ERROR(CheckAddition(env, addition, cluster, messages));
  if (addition.is_new_kit || new_hosts.empty()) return absl::OkStatus();
  const Context context = addition.opened.ContextOf(env, cluster, messages);
  ASSIGN_OR_RETURN(Authority authority, Authority::Begin(context, addition.kit));
  for (const std::string& host : new_hosts)
    RETURN_IF_ERROR(CheckMayGetIdentity(context, authority, {.host = host}));
  return absl::OkStatus();
}

absl::StatusOr<OpenedKit> AddClusterToKit(repository::Environment env, const std::string& path,
                                          const std::string& cluster,
                                          const std::vector<StoreLocation>& stores,
                                          Messages& messages, const std::string& stand_in) {
  ASSIGN_OR_RETURN(Addition addition,
                   PrepareAddition(env, AbsolutePath(path), cluster, stores, stand_in));
  RETURN_IF_ERROR(CheckAddition(env, addition, cluster, messages));
  config::Kit& kit = addition.kit;
  OpenedKit& opened = addition.opened;
  std::vector<StoreLocation> known;
  for (const config::KitCluster& one : kit.clusters) AddLocations(one.stores, &known);
  const size_t known_before = known.size();
  AddLocations(addition.portable, &known);
  AddLocations(addition.portable, &ClusterOfKit(cluster, &kit).stores);
  // First, since the stores get nothing that only a lost kit would open.
  if (addition.is_new_kit) {
    RETURN_IF_ERROR(WithExit(kUsage, WriteNewFile(env, opened.path, config::KitText(kit).view())));
  }
  opened = OpenedAs(opened.path, kit, opened.config);

  const Context context = opened.ContextOf(env, cluster, messages);
  for (const std::string& store : context.cluster.stores) {
    RETURN_IF_ERROR(
        WithExit(kUnreachable, MakeStoreDirectory(env.files, *opened.config.FindStore(store))));
  }
  ASSIGN_OR_RETURN(Authority authority, Authority::Begin(context, kit));
  repository::KitRecord& record = authority.record();
  config::KitCluster entry{.name = cluster, .stores = record.StoresOf(cluster)};
  AddLocations(addition.portable, &entry.stores);
  record.SetStoresOf(cluster, entry.stores);
  if (authority.is_new()) {
    if (kit.identities.empty()) {
      return Failure(kKey,
                     fmt::format("{} has no identity, so nothing in it would open the backups "
                                 "of `{}`: give a new --kit",
                                 opened.path, cluster));
    }
    const vault::Identity identity = vault::Identity::Generate(env.random);
    record.recipient = identity.recipient().ToString();
    RETURN_IF_ERROR(authority.Keep({identity}));
  }
  RETURN_IF_ERROR(authority.Save());
  const Announcement told = AnnounceCluster(context, kit, entry);
  RETURN_IF_ERROR(told.kit_in_use);

  opened.must_be_saved = addition.is_new_kit;
  if (addition.is_new_kit || (told.reached_all && known.size() == known_before))
    return std::move(opened);
  for (const config::KitCluster& one : record.clusters)
    ClusterOfKit(one.name, &kit).stores = one.stores;
  const auto copy = WriteKit(env, FolderOfKit(opened.path), kit);
  if (!copy.ok()) return WithExit(kUsage, copy.status());
  OpenedKit updated = OpenedAs(*copy, kit, opened.config);
  updated.must_be_saved = true;
  return updated;
}

}  // namespace ops
