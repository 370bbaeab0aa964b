#include "ops/kit_source.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "base/status.h"
#include "imports/import.h"
#include "ops/former_keys.h"
#include "ops/kit.h"
#include "repository/kit_record.h"
#include "repository/store_contents.h"
#include "repository/store_setup.h"

namespace ops {
namespace {

using repository::KitRecord;

constexpr base::Duration kKitFoldersTimeout = std::chrono::minutes(2);

struct LocatedCluster {
  config::KitCluster listed;          // without stores, if only a record names it
  std::vector<StoreLocation> hinted;  // by the records of other clusters
  std::vector<StoreLocation> stores;  // to read, with all their options
  absl::Status unusable;
  std::vector<std::string> warnings;
};

class KitLocator {
 public:
  KitLocator(repository::Environment env, const KitRequest& request, const config::Kit& kit)
      : env_(env), request_(request), kit_(kit) {
    for (const config::KitCluster& cluster : kit.clusters) clusters_.push_back({.listed = cluster});
  }

  absl::StatusOr<config::Config> Run() {
    for (StoreLocation& given : request_.stores) given = AtServiceOfKit(given);
    if (kit_.signing.has_value()) DiscoverInGivenStores();
    // Twice, since the records of a later cluster may tell where an earlier one is.
    for (int pass = 0; pass < 2; ++pass) {
      for (size_t i = 0; i < clusters_.size(); ++i) Locate(clusters_[i]);
    }
    config::Config made;
    for (LocatedCluster& cluster : clusters_) RETURN_IF_ERROR(Add(cluster, &made));
    ASSIGN_OR_RETURN(made.state_dir, TemporaryStateDir(env_.files));
    made = OpenedAs(request_.path, kit_, std::move(made)).config;
    if (is_replaced_) made.kit_file.clear();
    return made;
  }

  const std::deque<LocatedCluster>& clusters() const { return clusters_; }
  bool is_replaced() const { return is_replaced_; }
  bool is_void() const { return is_void_; }

 private:
  using Peeked = absl::StatusOr<std::optional<KitRecord>>;

  LocatedCluster& Named(const std::string& name) {
    for (LocatedCluster& cluster : clusters_) {
      if (cluster.listed.name == name) return cluster;
    }
    return clusters_.emplace_back(LocatedCluster{.listed = {.name = name}});
  }

  absl::StatusOr<config::Store> Parsed(const StoreLocation& where) const {
    ASSIGN_OR_RETURN(config::Store store, ParseStore(env_, where));
    store.include_deleted = request_.include_deleted;
    return store;
  }

  // The kit's record in one store. A kit that cannot sign gets that of any kit, unchecked.
  Peeked ReadRecord(const std::string& cluster, const StoreLocation& where) {
    ASSIGN_OR_RETURN(const config::Store store, Parsed(where));
    const config::Config alone{.stores = {store},
                               .clusters = {{.name = cluster, .stores = {store.name}}}};
    repository::KitFolders folders(repository::Repository::Of(env_, alone, alone.clusters.front()));
    std::optional<KitRecord> newest;
    for (const vault::VerifyingKey& key : kit_.signing.has_value()
                                              ? std::vector{kit_.signing->verifying_key()}
                                              : repository::KitsNamedIn(folders)) {
      Peeked record = repository::ReadKitRecord(folders, key);
      if (record.ok() && (!newest.has_value() || !newest->successor.has_value()))
        newest = *std::move(record);
    }
    is_void_ = is_void_ || IsVoidKit(folders, kit_);
    RETURN_IF_ERROR(folders.stores().front().status);
    return newest;
  }

  const Peeked& Peek(const std::string& cluster, const StoreLocation& where) {
    const std::string store = fmt::format("{} {}", where.location, fmt::join(where.options, " "));
    // A store that is down is waited for once, however many clusters it has.
    if (const auto down = down_.find(store); down != down_.end()) return down->second;
    if (const auto known = peeked_.find({cluster, store}); known != peeked_.end())
      return known->second;
    Peeked read = ReadRecord(cluster, where);
    if (!read.ok()) return down_.emplace(store, std::move(read)).first->second;
    if (read->has_value() && kit_.signing.has_value()) {
      is_replaced_ = is_replaced_ || (*read)->kit_replaced;
      for (const config::KitCluster& other : (*read)->clusters)
        AddLocations(other.stores, &Named(other.name).hinted);
    }
    return peeked_.emplace(std::pair(cluster, store), std::move(read)).first->second;
  }

  // Null unless the store has one that this kit has signed.
  const KitRecord* RecordIn(const std::string& cluster, const StoreLocation& where) {
    const Peeked& record = Peek(cluster, where);
    return kit_.signing.has_value() && record.ok() && record->has_value() ? &**record : nullptr;
  }

  // A bucket that is given by its name alone is first looked for where the kit's own are.
  StoreLocation AtServiceOfKit(const StoreLocation& given) {
    const auto is_endpoint = [](const std::string& one) { return one.starts_with("endpoint="); };
    if (!kit_.signing.has_value() || !given.location.starts_with("s3://") ||
        std::ranges::any_of(given.options, is_endpoint)) {
      return given;
    }
    std::vector<StoreLocation> services;
    for (const config::KitCluster& cluster : kit_.clusters) {
      if (std::ranges::count(cluster.stores, given.location, &StoreLocation::location) > 0)
        return given;
      for (const StoreLocation& own : cluster.stores) {
        if (std::ranges::any_of(own.options, is_endpoint))
          AddLocations(StoresOfKit({{given.location, own.options}}, {given}, {}), &services);
      }
    }
    for (const StoreLocation& where : services) {
      for (const config::KitCluster& cluster : kit_.clusters) {
        if (RecordIn(cluster.name, where) != nullptr) return where;
      }
    }
    return given;
  }

  // A store that cannot be listed is reported with the cluster that needs it.
  void DiscoverInGivenStores() {
    constexpr std::string_view kEnding = "=setup";
    for (const StoreLocation& where : StoresFor(clusters_.front(), request_.stores)) {
      const auto store = Parsed(where);
      if (request_.stores.empty() || !store.ok()) return;
      const auto opened = repository::OpenStore(env_, *store, {});
      if (!opened.ok()) continue;
      const auto folders =
          stores::ListFolders(**opened, "", stores::Deadline::In(env_.clock, kKitFoldersTimeout));
      for (const std::string& folder : folders.value_or(std::vector<std::string>())) {
        if (!folder.ends_with(kEnding)) continue;
        const std::string name = folder.substr(0, folder.size() - kEnding.size());
        in_given_stores_ = RecordIn(name, where) != nullptr || in_given_stores_;
      }
    }
  }

  std::vector<StoreLocation> StoresFor(const LocatedCluster& cluster,
                                       const std::vector<StoreLocation>& given) const {
    return StoresOfKit(cluster.listed.stores, given, request_.bucket_options);
  }

  void Locate(LocatedCluster& cluster) {
    cluster.unusable = absl::OkStatus();
    cluster.warnings.clear();
    if (request_.stores.empty()) return Follow(cluster);
    const std::string& name = cluster.listed.name;
    cluster.stores = StoresFor(cluster, request_.stores);
    if (clusters_.size() > 1 && in_given_stores_) {
      std::erase_if(cluster.stores, [&](const StoreLocation& where) {
        return Peek(name, where).ok() && RecordIn(name, where) == nullptr;
      });
      if (cluster.stores.empty()) return Follow(cluster);
    }
    for (const StoreLocation& where : cluster.stores) {
      const Peeked& record = Peek(name, where);
      const auto store = Parsed(where);
      if (!store.ok() || !record.ok() || !HasLeft(*record, config::PortableLocation(*store)))
        continue;
      cluster.warnings.push_back(MovedText(name, where, **record) + ": it lacks the newer ones");
    }
  }

  static bool HasLeft(const std::optional<KitRecord>& record, const StoreLocation& store) {
    return record.has_value() && record->successor.has_value() &&
           (record->moving_from == store || std::ranges::count(record->former_stores, store) > 0);
  }

  static std::string MovedText(const std::string& cluster, const StoreLocation& from,
                               const KitRecord& record) {
    const StoreLocation to = record.successor.value_or(StoreLocation());
    return fmt::format("the backups of `{}` have moved from {} to {}{}{}", cluster, from.location,
                       to.location, to.options.empty() ? "" : " with ", fmt::join(to.options, " "));
  }

  void Follow(LocatedCluster& cluster) {
    const std::string& name = cluster.listed.name;
    std::vector<StoreLocation> places = cluster.listed.stores;  // as a kit has them
    cluster.stores = StoresFor(cluster, {});
    const size_t listed = places.size();
    const auto consider = [&](const std::vector<StoreLocation>& more) {
      AddLocations(more, &places);
      for (size_t i = cluster.stores.size(); i < places.size(); ++i)
        cluster.stores.push_back(WithAccess(places[i], request_.bucket_options));
    };
    const KitRecord* newest = nullptr;
    if (places.empty()) consider(cluster.hinted);
    for (size_t i = 0; i < places.size(); ++i) {
      const KitRecord* const record = RecordIn(name, cluster.stores[i]);
      if (record != nullptr && (newest == nullptr || newest->generation < record->generation)) {
        newest = record;
        consider(record->StoresOf(name));
      }
      if (newest == nullptr && i + 1 == places.size()) consider(cluster.hinted);
      if (const Peeked& claim = Peek(name, cluster.stores[i]);
          !kit_.signing.has_value() && claim.ok() && HasLeft(*claim, places[i])) {
        cluster.unusable = Failure(kUnreachable, MovedText(name, places[i], **claim) +
                                                     ": use the newest kit, or give --store");
      }
    }
    if (newest == nullptr) return cluster.stores.resize(listed > 0 ? listed : places.size());
    Choose(cluster, *newest, places);
  }

  // Leaves the stores that the newest record does not rule out. `places` runs parallel to them.
  void Choose(LocatedCluster& cluster, const KitRecord& newest,
              const std::vector<StoreLocation>& places) {
    const std::string& name = cluster.listed.name;
    const std::vector<StoreLocation> recorded = newest.StoresOf(name);
    const size_t listed = cluster.listed.stores.size();
    std::vector<StoreLocation> chosen;
    for (size_t i = 0; i < places.size(); ++i) {
      if (std::ranges::count(newest.former_stores, places[i]) > 0) continue;
      if (i >= listed && std::ranges::count(recorded, places[i]) == 0) continue;
      const StoreLocation& where = cluster.stores[i];
      const bool is_there = RecordIn(name, where) != nullptr;
      const auto is_reached = [&](const StoreLocation& one) {
        return one.location == where.location && RecordIn(name, one) != nullptr;
      };
      // The kit's line may have been edited, for a store that this machine reaches another way.
      if (i >= listed && newest.successor != places[i] && listed > 0 &&
          (!is_there || std::ranges::any_of(chosen, is_reached))) {
        continue;
      }
      if (request_.for_move && newest.moving_from && newest.successor == places[i] && !is_there)
        continue;
      chosen.push_back(where);
      if (newest.successor != places[i] || i < listed) continue;
      if (is_there && listed > 0) {
        cluster.warnings.push_back(fmt::format(
            "the backups of `{}` have moved to {}, and are read there: store the kit that names it",
            name, where.location));
      } else if (!is_there) {
        const absl::Status& why = Peek(name, where).status();
        cluster.unusable = Failure(
            kUnreachable,
            fmt::format("the backups of `{}` have moved to {}: {}; make it readable, {}or give "
                        "--store",
                        name, where.location, why.ok() ? "it lacks them" : base::Message(why),
                        newest.moving_from ? fmt::format("give the move up with `store move {}`, ",
                                                         newest.moving_from->location)
                                           : ""));
      }
    }
    if (!chosen.empty()) cluster.stores = std::move(chosen);
  }

  // Whether any store has backups of it.
  absl::Status CheckHeld(LocatedCluster& cluster) {
    const std::string& name = cluster.listed.name;
    std::vector<std::string> down, empty;
    for (const StoreLocation& where : cluster.stores) {
      if (RecordIn(name, where) != nullptr) continue;
      ASSIGN_OR_RETURN(const config::Store store, Parsed(where));
      const absl::Status& peeked = Peek(name, where).status();
      const absl::StatusOr<std::vector<std::string>> held =
          peeked.ok() ? repository::ClustersIn(env_, store) : peeked;
      if (!held.ok()) {
        down.push_back(fmt::format("{}: {}", where.location, base::Message(held.status())));
      } else if (std::ranges::count(*held, name) == 0 &&
                 std::ranges::count(*held, imports::ImportedName(name)) == 0) {
        empty.push_back(fmt::format("{} holds no backups of `{}`{}{}", where.location, name,
                                    held->empty() ? "" : ", only of ", fmt::join(*held, ", ")));
      }
    }
    if (down.size() + empty.size() < cluster.stores.size()) {
      for (const std::string& line : empty) cluster.warnings.push_back(line + ": is it mounted?");
      return absl::OkStatus();
    }
    empty.insert(empty.end(), down.begin(), down.end());
    return Failure(down.empty() ? kGap : kUnreachable,
                   fmt::format("{}; check that this is the cluster's kit, and give --store if the "
                               "store has moved",
                               fmt::join(empty, "; ")));
  }

  void WarnOfUnfinishedRevocation(LocatedCluster& cluster) {
    const KitRecord* newest = nullptr;
    for (const StoreLocation& where : cluster.stores) {
      const KitRecord* const record = RecordIn(cluster.listed.name, where);
      if (record != nullptr && (newest == nullptr || newest->generation < record->generation))
        newest = record;
    }
    if (newest == nullptr || newest->revoking.empty()) return;
    cluster.warnings.push_back(
        fmt::format("`keys rotate --stolen` is unfinished for `{}`, so its newest backups may be "
                    "left out: run that command again",
                    cluster.listed.name));
  }

  absl::Status Add(LocatedCluster& located, config::Config* config) {
    std::vector<std::string> names;
    for (const StoreLocation& where : located.stores) {
      ASSIGN_OR_RETURN(config::Store store, Parsed(where));
      std::string name = AddStore(std::move(store), config);
      if (std::ranges::count(names, name) == 0) names.push_back(std::move(name));
    }
    if (located.unusable.ok()) located.unusable = CheckHeld(located);
    WarnOfUnfinishedRevocation(located);
    config::ClusterFlags access = request_.access;
    access.name = located.listed.name;
    ASSIGN_OR_RETURN(config::Cluster cluster,
                     config::ClusterOf(access, *config->FindStore(names.front())));
    cluster.stores = std::move(names);
    cluster.signers = located.listed.signers;
    cluster.unusable = base::Message(located.unusable);
    // Only a keeper's own state directory says when it last verified.
    cluster.verify.every = base::Duration(0);
    config->clusters.push_back(std::move(cluster));
    return absl::OkStatus();
  }

  const repository::Environment env_;
  KitRequest request_;
  const config::Kit& kit_;
  std::deque<LocatedCluster> clusters_;  // grows while one of them is in use
  std::map<std::pair<std::string, std::string>, Peeked> peeked_;  // by cluster and store
  std::map<std::string, Peeked> down_;                            // by store
  bool in_given_stores_ = false;
  bool is_replaced_ = false;
  bool is_void_ = false;
};

std::string KeyOfStoreOption(const std::string& option) {
  std::string key = option.substr(0, option.find('='));
  std::ranges::replace(key, '-', '_');
  return key;
}

}  // namespace

absl::StatusOr<config::Config> ConfigOfKit(repository::Environment env, const KitRequest& request,
                                           Messages& messages) {
  ASSIGN_OR_RETURN(const config::Kit kit, ReadKit(env.files, request.path));
  KitLocator locator(env, request, kit);
  ASSIGN_OR_RETURN(config::Config made, locator.Run());
  const std::string wanted = repository::OwnerOfBackups(request.wanted);
  const bool names_one = made.FindCluster(wanted) != nullptr;
  for (const LocatedCluster& cluster : locator.clusters()) {
    if (names_one && cluster.listed.name != wanted) continue;
    if (names_one || made.clusters.size() == 1) RETURN_IF_ERROR(cluster.unusable);
    for (const std::string& warning : cluster.warnings) messages.Warn(warning);
  }
  if (locator.is_replaced()) {
    messages.Warn(request.path +
                  " was replaced by `keys rotate --stolen`, and shows no later backup: use the new "
                  "kit");
  } else if (locator.is_void()) {
    messages.Warn(request.path +
                  " is void, and shows no later backup: another run of `keys rotate --stolen` has "
                  "written a newer kit. If nobody has that one, run the command with this one");
  }
  return made;
}

absl::StatusOr<config::Config> ConfigOfKitAsItIs(repository::Environment env,
                                                 const KitRequest& request) {
  ASSIGN_OR_RETURN(const config::Kit kit, ReadKit(env.files, request.path));
  return KitLocator(env, request, kit).Run();
}

void WarnOfClustersThatTheKitLacks(const Context& context) {
  if (context.kit.empty() || context.cluster.signers.empty()) return;
  std::set<std::string> seen;
  for (const std::string& store : context.cluster.stores) {
    // The command has reported a store that cannot be read.
    for (const std::string& name :
         repository::ClustersIn(context.env, *context.config.FindStore(store))
             .value_or(std::vector<std::string>())) {
      if (context.config.FindCluster(repository::OwnerOfBackups(name)) != nullptr ||
          !seen.insert(name).second) {
        continue;
      }
      const auto backups = repository::Repository::Open(
          context.env, context.config, context.cluster, {.only_store = store, .stored_as = name});
      if (!backups.ok() || backups->inventory().objects.empty()) continue;
      context.messages.Warn(
          fmt::format("these keepers also back up `{}`, which the kit lacks: "
                      "`engram-keeper keys upgrade` adds it",
                      name));
    }
  }
}

std::vector<StoreLocation> StoresOfKit(const std::vector<StoreLocation>& listed,
                                       std::vector<StoreLocation> given,
                                       const std::vector<std::string>& bucket_options) {
  if (given.empty()) {
    for (const StoreLocation& store : listed) {
      given.push_back({.location = store.location});
      if (store.location.starts_with("s3://")) given.back().options = bucket_options;
    }
  }
  // Buckets of two services may have one name, so each of the kit's counts once.
  std::vector<StoreLocation> left = listed;
  for (StoreLocation& store : given) {
    const auto known = std::ranges::find(left, store.location, &StoreLocation::location);
    if (known == left.end()) continue;
    for (const std::string& option : known->options) {
      if (std::ranges::count(store.options, KeyOfStoreOption(option), KeyOfStoreOption) == 0)
        store.options.push_back(option);
    }
    left.erase(known);
  }
  return given;
}

StoreLocation WithAccess(StoreLocation where, const std::vector<std::string>& bucket_options) {
  for (const std::string& option : bucket_options) {
    const std::string plain = KeyOfStoreOption(option) + "=";
    if (where.location.starts_with("s3://") &&
        !config::CheckPortable({where.location, {plain}}).ok())
      where.options.push_back(option);
  }
  return where;
}

}  // namespace ops
