#include "ops/store_move.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "base/status.h"
#include "config/load.h"
#include "ops/authority.h"
#include "ops/backups.h"
#include "ops/first_start.h"
#include "ops/store_passage.h"
#include "provision/store_edit.h"

namespace ops {
namespace {

void WarnOfLostSource(const Context& context, const Passage& passage) {
  if (!passage.from.has_value() || passage.lost.ok()) return;
  const std::string line = fmt::format("{}; what only that store has of `{}` is left behind",
                                       base::Message(passage.lost), context.cluster.name);
  const auto said = context.messages.all();
  if (std::ranges::count(said, line, &Message::text) == 0) context.messages.Warn(line);
}

Backups BackupsToMove(const Context& context) {
  return Backups::Of(context.env, context.config, context.cluster,
                     {.cancelled = context.cancelled});
}

// What a store has already is not copied again, and another program may have damaged it.
absl::Status CheckEarlierCopy(const Context& context, const Passage& passage,
                              const config::Store& original) {
  if (!passage.to.path.empty() && !base::Exists(context.env.files, passage.to.path))
    return absl::OkStatus();
  ASSIGN_OR_RETURN(const auto from, OpenForMove(context, passage, original));
  ASSIGN_OR_RETURN(const auto to, OpenForMove(context, passage, passage.to));
  const auto names = maintenance::CopiesThatDiffer(BackupsToMove(context), *from, *to);
  if (!names.ok()) return WithExit(kUnreachable, names.status());
  if (names->empty()) return absl::OkStatus();
  return Failure(
      kUnsafe,
      fmt::format("{} has a copy of {}{} that differs from the original: if `verify --all` "
                  "passes, delete it there; or give an empty store",
                  config::PortableLocation(passage.to).location, names->front(),
                  names->size() > 1 ? fmt::format(" and {} more", names->size() - 1) : ""));
}

absl::StatusOr<Mirrored> MirrorPassage(const Context& context, const Passage& passage,
                                       const OnProgress& on_progress) {
  WarnOfLostSource(context, passage);
  if (!passage.from.has_value() || !passage.lost.ok()) return Mirrored();
  RETURN_IF_ERROR(CheckPassage(context, passage));
  RETURN_IF_ERROR(WithExit(kUnreachable, MakeStoreDirectory(context.env.files, passage.to)));
  ASSIGN_OR_RETURN(const auto from, OpenForMove(context, passage, *passage.from));
  ASSIGN_OR_RETURN(const auto to, OpenForMove(context, passage, passage.to));
  auto mirrored = maintenance::Mirror(BackupsToMove(context), *from, *to, on_progress);
  if (!mirrored.ok()) return WithExit(kUnreachable, mirrored.status());
  return mirrored;
}

// An earlier kit reads only the old store, so that one must have the record.
absl::Status SaveInBoth(Authority& authority, const Passage& passage) {
  const std::vector<std::string> before = authority.folders().Names("");
  RETURN_IF_ERROR(authority.Save(/*again=*/true));
  // No kit names only the store that is given up.
  const config::Store& left =
      passage.stage == MoveStage::kBack ? passage.to : passage.from.value_or(passage.to);
  for (const config::Store& store : {passage.to, left}) {
    const std::vector<std::string> there = authority.folders().Names("", store.name);
    if (!std::ranges::includes(before, there)) continue;
    return Failure(kUnreachable, fmt::format("cannot record the move in {}, so a kit could read "
                                             "stale backups: allow writing there, and repeat",
                                             config::PortableLocation(store).location));
  }
  return absl::OkStatus();
}

// As keeper.yaml has them.
nlohmann::json OptionsDocument(const StoreLocation& where) {
  nlohmann::json options = nlohmann::json::object();
  for (const std::string& option : where.options) {
    std::string key = option.substr(0, option.find('='));
    std::ranges::replace(key, '-', '_');
    options[key] = option.substr(option.find('=') + 1);
  }
  return options;
}

constexpr const char* kCredentialsKeys[] = {"credentials_file", "credentials_env",
                                            "credentials_command", "credentials_source", "profile"};

bool NamesCredentials(const nlohmann::json& options) {
  return std::ranges::any_of(kCredentialsKeys,
                             [&](const char* key) { return options.contains(key); });
}

nlohmann::json StoreDocument(const config::Store& to, const StoreLocation& to_on_host,
                             const config::Store& old, const nlohmann::json& old_document) {
  nlohmann::json store = {{"type", "file"}, {"path", to.path}};
  if (to.type == config::Store::Type::kS3) {
    store = {{"type", "s3"}, {"bucket", to.bucket}};
    if (!to.prefix.empty()) store["prefix"] = to.prefix;
  }
  store.update(OptionsDocument(config::PortableLocation(to)));
  store.update(OptionsDocument(to_on_host));
  const bool has_credentials = NamesCredentials(store);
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

// Where the store is stays as the keeper has it.
nlohmann::json WithCredentialsOf(const StoreLocation& to_on_host, nlohmann::json store) {
  const nlohmann::json given = OptionsDocument(to_on_host);
  for (const char* key : kCredentialsKeys) {
    if (NamesCredentials(given)) store.erase(key);
    if (given.contains(key)) store[key] = given[key];
  }
  for (const char* key : {"prune_credentials_file", "ca_file"}) {
    if (given.contains(key)) store[key] = given[key];
  }
  return store;
}

}  // namespace

absl::StatusOr<MoveStage> CheckMove(const Context& context, const StoreMove& move) {
  ASSIGN_OR_RETURN(const Passage passage, FindPassage(context, move));
  RETURN_IF_ERROR(CheckPassage(context, passage));
  if (passage.stage == MoveStage::kNew && passage.from.has_value())
    RETURN_IF_ERROR(CheckEarlierCopy(context, passage, *passage.from));
  WarnOfLostSource(context, passage);
  return passage.stage;
}

absl::StatusOr<Mirrored> MirrorStore(const Context& context, const StoreMove& move,
                                     const OnProgress& on_progress) {
  ASSIGN_OR_RETURN(const Passage passage, FindPassage(context, move));
  return MirrorPassage(context, passage, on_progress);
}

absl::StatusOr<Mirrored> MirrorForKeeper(const Context& context, const StoreMove& move,
                                         const FoundKeeper& keeper, const OnProgress& on_progress) {
  ASSIGN_OR_RETURN(const KeeperPassage own, FindPassageOf(context, move, keeper));
  return MirrorPassage(context, own.passage, on_progress);
}

// On the way back the record stays as it is, so either direction can still be finished.
absl::Status BeginMove(const Context& context, const StoreMove& move) {
  ASSIGN_OR_RETURN(const Passage passage, FindPassage(context, move));
  if (!passage.from.has_value() || passage.stage == MoveStage::kBack) return absl::OkStatus();
  ASSIGN_OR_RETURN(Authority authority, Authority::Open(passage.ContextOf(context)));
  repository::KitRecord& record = authority.record();
  const StoreLocation to = config::PortableLocation(passage.to);
  if (passage.stage == MoveStage::kNew)
    record.moving_from = config::PortableLocation(*passage.from);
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
  ASSIGN_OR_RETURN(const KeeperPassage own, FindPassageOf(context, move, keeper));
  const config::Config& theirs = own.keeper.config;
  const bool moves = own.passage.from.has_value();
  WarnOfLostSource(context, own.passage);
  ASSIGN_OR_RETURN(const nlohmann::json old,
                   provision::EntryOfStore(keeper.config, theirs, own.store));
  const nlohmann::json entry = moves ? StoreDocument(own.passage.to, to_on_host, own.store, old)
                                     : WithCredentialsOf(to_on_host, old);
  if (entry == old) return KeeperChange();
  // Its other clusters stay until their own backups are copied.
  ASSIGN_OR_RETURN(const std::string text,
                   provision::WithStoreReplaced(keeper.config, theirs, own.store, entry,
                                                moves ? context.cluster.name : ""));
  RETURN_IF_ERROR(WithExit(kUsage, config::Parse(text, keeper.config_path).status()));
  return KeeperChange{
      .write = {{keeper.config_path, text}},
      .remove = {base::JoinPath(base::DirName(keeper.config_path), "join-command")}};
}

absl::StatusOr<OpenedKit> FinishMove(const Context& context, const StoreMove& move) {
  ASSIGN_OR_RETURN(Passage passage, FindPassage(context, move));
  RETURN_IF_ERROR(MirrorPassage(context, passage, nullptr).status());
  const std::string& name = context.cluster.name;
  const Context both = passage.ContextOf(context);
  ASSIGN_OR_RETURN(Authority authority, Authority::Open(both));
  repository::KitRecord& record = authority.record();
  std::vector<StoreLocation> stores = record.StoresOf(name);
  if (passage.from.has_value()) {
    if (passage.stage == MoveStage::kNew)
      return absl::FailedPreconditionError("the move has not begun");
    record.successor = config::PortableLocation(passage.to);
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
