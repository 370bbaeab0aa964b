#include "ops/store_move.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "base/status.h"
#include "config/load.h"
#include "engine/edit.h"
#include "ledger/log_reader.h"
#include "ledger/store_id.h"
#include "ops/authority.h"
#include "ops/backups.h"
#include "ops/first_start.h"

namespace ops {
namespace {

// A move as far as the stores tell.
struct Passage {
  config::Config config;  // that of the context, where the cluster has `to` as its first store
  config::Store to;
  std::optional<config::Store> from;  // none: the move is finished

  const config::Cluster& ClusterOf(const Context& context) const {
    return *config.FindCluster(context.cluster.name);
  }
};

absl::StatusOr<std::optional<config::Store>> StoreToLeave(const Context& context,
                                                          const StoreMove& move,
                                                          const repository::KitRecord& record,
                                                          const StoreLocation& to) {
  std::vector<config::Store> stores;
  for (const std::string& name : context.cluster.stores) {
    const config::Store& store = *context.config.FindStore(name);
    if (config::PortableLocation(store) != to) stores.push_back(store);
  }
  const auto keep_only = [&](auto fits) {
    std::erase_if(stores,
                  [&](const config::Store& one) { return !fits(config::PortableLocation(one)); });
  };
  if (record.successor == to) {
    if (!record.moving_from.has_value()) return std::optional<config::Store>();
    keep_only(
        [&](const StoreLocation& one) { return one.location == record.moving_from->location; });
    if (stores.empty()) {
      ASSIGN_OR_RETURN(stores.emplace_back(), ParseStore(context.env, *record.moving_from));
    }
  } else if (!move.from.empty()) {
    ASSIGN_OR_RETURN(const config::Store named, ParseStore(context.env, {.location = move.from}));
    const std::string location = config::PortableLocation(named).location;
    keep_only([&](const StoreLocation& one) { return one.location == location; });
  } else if (record.moving_from.has_value()) {
    return Failure(kUnsafe,
                   fmt::format("`{}` is being moved to {}: finish that first", context.cluster.name,
                               record.successor.value_or(to).location));
  } else if (stores.size() < context.cluster.stores.size()) {
    return Failure(kUsage,
                   fmt::format("{} is a store of `{}` already", to.location, context.cluster.name));
  } else if (stores.size() > 1) {
    keep_only([](const StoreLocation& one) { return one.location.starts_with("s3://"); });
  }
  if (stores.size() == 1) return std::optional(stores.front());
  std::string all;
  for (const StoreLocation& store : PortableStores(context.config, context.cluster))
    all += (all.empty() ? "" : ", ") + store.location;
  return Failure(kUsage, fmt::format("give --from with the store of `{}` to move, one of: {}",
                                     context.cluster.name, all));
}

absl::StatusOr<Passage> FindPassage(const Context& context, const StoreMove& move) {
  Passage passage{.config = context.config};
  auto to = ParseStore(context.env, move.to);
  if (!to.ok()) return WithExit(kUsage, to.status());
  const StoreLocation portable = config::PortableLocation(*to);
  to->name = AddStore(*to, &passage.config);
  passage.to = *to;
  config::Cluster& cluster =
      *std::ranges::find(passage.config.clusters, context.cluster.name, &config::Cluster::name);
  // The kit may not have reached `to` without the options that it has here.
  cluster.unusable.clear();
  std::erase_if(cluster.stores, [&](const std::string& name) {
    return config::PortableLocation(*passage.config.FindStore(name)) == portable;
  });
  cluster.stores.insert(cluster.stores.begin(), to->name);
  ASSIGN_OR_RETURN(Authority authority,
                   Authority::Open(ContextFor(context, passage.config, cluster)));
  ASSIGN_OR_RETURN(passage.from, StoreToLeave(context, move, authority.record(), portable));
  if (!passage.from.has_value()) return passage;
  passage.from->name = AddStore(*passage.from, &passage.config);
  if (std::ranges::count(cluster.stores, passage.from->name) == 0)
    cluster.stores.push_back(passage.from->name);
  return passage;
}

absl::StatusOr<std::shared_ptr<stores::Store>> OpenForMove(const Context& context,
                                                           const Passage& passage,
                                                           const config::Store& store) {
  const repository::OpenedStore opened =
      repository::OpenStores(context.env, passage.config, {.stores = {store.name}}).front();
  RETURN_IF_ERROR(WithExit(
      kUnreachable, base::Annotate(opened.status, config::PortableLocation(store).location)));
  return opened.store;
}

// The copy has the id of its original, which tells it from the backups of another cluster.
absl::Status CheckPassage(const Context& context, const Passage& passage) {
  if (!passage.from.has_value()) return absl::OkStatus();
  const std::string& name = context.cluster.name;
  const std::string to_text = config::PortableLocation(passage.to).location;
  ASSIGN_OR_RETURN(const auto from, OpenForMove(context, passage, *passage.from));
  const ledger::NextDeadline deadline =
      Backups::Of(context.env, context.config, context.cluster).Deadlines();
  const auto original = ledger::ReadStoreId(*from, name, deadline());
  if (ledger::StoreFailed(original.status()))
    return WithExit(kUnreachable, base::Annotate(original.status(), "the old store"));
  if (passage.to.type == config::Store::Type::kFile &&
      !base::Exists(context.env.files, passage.to.path) &&
      base::Exists(context.env.files, base::DirName(passage.to.path))) {
    return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(const auto to, OpenForMove(context, passage, passage.to));
  const auto held = to->List({.prefix = name + "/", .limit = 1}, deadline());
  if (!held.ok()) return WithExit(kUnreachable, base::Annotate(held.status(), to_text));
  if (!from->Location().empty() && from->Location() == to->Location())
    return Failure(kUsage, to_text + " is the store that is to be left");
  if (held->empty()) return absl::OkStatus();
  const auto copy = ledger::ReadStoreId(*to, name, deadline());
  if (ledger::StoreFailed(copy.status()))
    return WithExit(kUnreachable, base::Annotate(copy.status(), to_text));
  if (copy.value_or("") == original.value_or("")) return absl::OkStatus();
  return Failure(kUnsafe, fmt::format("{} has other backups under the name `{}`: give an empty "
                                      "store, or another prefix",
                                      to_text, name));
}

absl::StatusOr<Mirrored> MirrorPassage(const Context& context, const Passage& passage,
                                       const OnProgress& on_progress) {
  if (!passage.from.has_value()) return Mirrored();
  RETURN_IF_ERROR(CheckPassage(context, passage));
  RETURN_IF_ERROR(WithExit(kUnreachable, MakeStoreDirectory(context.env.files, passage.to)));
  ASSIGN_OR_RETURN(const auto from, OpenForMove(context, passage, *passage.from));
  ASSIGN_OR_RETURN(const auto to, OpenForMove(context, passage, passage.to));
  auto mirrored = maintenance::Mirror(
      Backups::Of(context.env, context.config, context.cluster, {.cancelled = context.cancelled}),
      *from, *to, on_progress);
  if (!mirrored.ok()) return WithExit(kUnreachable, mirrored.status());
  return mirrored;
}

// An earlier kit reads only the old store, so that one must have the record.
absl::Status SaveInBoth(Authority& authority, const Passage& passage) {
  const std::vector<std::string> before = authority.folders().Names("");
  RETURN_IF_ERROR(authority.Save(/*again=*/true));
  for (const config::Store& store : {passage.to, passage.from.value_or(passage.to)}) {
    const std::vector<std::string> there = authority.folders().Names("", store.name);
    if (!std::ranges::includes(before, there)) continue;
    return Failure(kUnreachable, fmt::format("cannot record the move in {}, so a kit could read "
                                             "stale backups: allow writing there, and repeat",
                                             config::PortableLocation(store).location));
  }
  return absl::OkStatus();
}

// As keeper.yaml has a store.
nlohmann::json StoreDocument(const config::Store& to, const StoreLocation& to_on_host,
                             const config::Store& old, const nlohmann::json& old_document) {
  nlohmann::json store = {{"name", old.name}, {"type", "file"}, {"path", to.path}};
  if (to.type == config::Store::Type::kS3) {
    store = {{"name", old.name}, {"type", "s3"}, {"bucket", to.bucket}};
    if (!to.prefix.empty()) store["prefix"] = to.prefix;
  }
  bool has_credentials = false;
  for (const StoreLocation& where : {config::PortableLocation(to), to_on_host}) {
    for (const std::string& option : where.options) {
      std::string key = option.substr(0, option.find('='));
      std::ranges::replace(key, '-', '_');
      has_credentials = has_credentials || key.starts_with("credentials_") || key == "profile";
      store[key] = option.substr(option.find('=') + 1);
    }
  }
  const bool same_service = to.type == config::Store::Type::kS3 && to.endpoint == old.endpoint;
  for (const auto& item : old_document.items()) {
    const std::string& key = item.key();
    const bool is_credentials = key.find("credentials_") != std::string::npos || key == "profile";
    const bool stays = key == "bandwidth" ||
                       (same_service && (key == "ca_file" || (is_credentials && !has_credentials)));
    if (stays && !store.contains(key)) store[key] = item.value();
  }
  return store;
}

}  // namespace

absl::Status CheckMove(const Context& context, const StoreMove& move) {
  ASSIGN_OR_RETURN(const Passage passage, FindPassage(context, move));
  return CheckPassage(context, passage);
}

absl::StatusOr<Mirrored> MirrorStore(const Context& context, const StoreMove& move,
                                     const OnProgress& on_progress) {
  ASSIGN_OR_RETURN(const Passage passage, FindPassage(context, move));
  return MirrorPassage(context, passage, on_progress);
}

absl::Status BeginMove(const Context& context, const StoreMove& move) {
  ASSIGN_OR_RETURN(const Passage passage, FindPassage(context, move));
  if (!passage.from.has_value()) return absl::OkStatus();
  ASSIGN_OR_RETURN(Authority authority, Authority::Open(ContextFor(context, passage.config,
                                                                   passage.ClusterOf(context))));
  repository::KitRecord& record = authority.record();
  const StoreLocation to = config::PortableLocation(passage.to);
  if (record.successor != to) record.moving_from = config::PortableLocation(*passage.from);
  record.successor = to;
  std::erase(record.former_stores, to);
  std::vector<StoreLocation> stores = record.StoresOf(context.cluster.name);
  AddLocations({to}, &stores);
  record.SetStoresOf(context.cluster.name, stores);
  return SaveInBoth(authority, passage);
}

absl::StatusOr<KeeperChange> MoveKeeper(const Context& context, const StoreMove& move,
                                        const FoundKeeper& keeper,
                                        const StoreLocation& to_on_host) {
  ASSIGN_OR_RETURN(const Passage passage, FindPassage(context, move));
  ASSIGN_OR_RETURN(const ParsedKeeper parsed, ParseKeeper(keeper));
  const config::Config& theirs = parsed.config;
  const config::Cluster* const cluster = theirs.FindCluster(context.cluster.name);
  if (cluster == nullptr) {
    return Failure(kUsage, fmt::format("the keeper of {} does not back up `{}`", keeper.host,
                                       context.cluster.name));
  }
  ASSIGN_OR_RETURN(Authority authority, Authority::Open(ContextFor(context, passage.config,
                                                                   passage.ClusterOf(context))));
  const StoreLocation to = config::PortableLocation(passage.to);
  const std::vector<StoreLocation> has = PortableStores(theirs, *cluster);
  const auto left = std::ranges::find_if(has, [&](const StoreLocation& one) {
    if (!passage.from.has_value())
      return std::ranges::count(authority.record().former_stores, one) > 0;
    return one != to && one.location == config::PortableLocation(*passage.from).location;
  });
  if (left == has.end()) return KeeperChange();
  if (!passage.from.has_value()) {
    return Failure(kUnsafe, fmt::format("the keeper of {} still writes to {}, though the move is "
                                        "finished: add {} to its stores, run `engram-keeper copy` "
                                        "there, and remove the old one",
                                        keeper.host, left->location, to.location));
  }

  ASSIGN_OR_RETURN(nlohmann::json document, engine::ParseDocument(keeper.config));
  const config::Store& old =
      *theirs.FindStore(cluster->stores[static_cast<size_t>(left - has.begin())]);
  const size_t index = static_cast<size_t>(&old - theirs.stores.data());
  nlohmann::json store = StoreDocument(passage.to, to_on_host, old, document["stores"][index]);
  const auto shares = [&](const config::Cluster& one) {
    return &one != cluster && std::ranges::count(one.stores, old.name) > 0;
  };
  if (std::ranges::none_of(theirs.clusters, shares)) {
    document["stores"][index] = std::move(store);
  } else {
    // Its other clusters stay until their own backups are copied.
    std::string name = old.name;
    for (int n = 2; theirs.FindStore(name) != nullptr; ++n)
      name = fmt::format("{}-{}", old.name, n);
    store["name"] = name;
    document["stores"].push_back(std::move(store));
    for (size_t i = 0; i < theirs.clusters.size(); ++i) {
      std::vector<std::string> names = theirs.clusters[i].stores;
      if (&theirs.clusters[i] == cluster) std::ranges::replace(names, old.name, name);
      document["clusters"][i]["stores"] = names;
    }
  }
  const std::string text = engine::DocumentText(document, keeper.config);
  RETURN_IF_ERROR(WithExit(kUsage, config::Parse(text, keeper.config_path).status()));
  return KeeperChange{
      .write = {{keeper.config_path, text}},
      .remove = {base::JoinPath(base::DirName(keeper.config_path), "join-command")}};
}

absl::StatusOr<OpenedKit> FinishMove(const Context& context, const StoreMove& move) {
  ASSIGN_OR_RETURN(Passage passage, FindPassage(context, move));
  RETURN_IF_ERROR(MirrorPassage(context, passage, nullptr).status());
  const std::string& name = context.cluster.name;
  const Context both = ContextFor(context, passage.config, passage.ClusterOf(context));
  ASSIGN_OR_RETURN(Authority authority, Authority::Open(both));
  repository::KitRecord& record = authority.record();
  std::vector<StoreLocation> stores = record.StoresOf(name);
  if (passage.from.has_value()) {
    if (record.successor != config::PortableLocation(passage.to))
      return absl::FailedPreconditionError("the move has not begun");
    // The kit may reach the old store by other options than the keepers did.
    const std::string old = config::PortableLocation(*passage.from).location;
    const config::KitCluster* const listed = authority.kit().FindCluster(name);
    std::vector<StoreLocation> former = stores;
    AddLocations({config::PortableLocation(*passage.from)}, &former);
    if (listed != nullptr) AddLocations(listed->stores, &former);
    const auto stays = [&](const StoreLocation& one) {
      return one.location != old || record.successor == one;
    };
    std::erase_if(former, stays);
    std::erase_if(stores, std::not_fn(stays));
    AddLocations(former, &record.former_stores);
    record.SetStoresOf(name, stores);
    record.moving_from.reset();
    RETURN_IF_ERROR(SaveInBoth(authority, passage));
  }
  config::Kit kit = authority.kit();
  AnnounceCluster(both, kit, {.name = name, .stores = stores});
  for (const config::KitCluster& cluster : record.clusters)
    ClusterOfKit(cluster.name, &kit).stores = cluster.stores;

  std::string path = context.kit;
  if (kit.clusters != authority.kit().clusters) {
    const auto written = WriteKit(context.env, FolderOfKit(context.kit), kit);
    if (!written.ok()) return WithExit(kUsage, written.status());
    path = *written;
  }
  OpenedKit opened = OpenedAs(path, kit, passage.config);
  opened.must_be_saved = path != context.kit;
  std::erase_if(std::ranges::find(opened.config.clusters, name, &config::Cluster::name)->stores,
                [&](const std::string& store) {
                  const StoreLocation where =
                      config::PortableLocation(*passage.config.FindStore(store));
                  return std::ranges::count(record.former_stores, where) > 0;
                });
  return opened;
}

}  // namespace ops
