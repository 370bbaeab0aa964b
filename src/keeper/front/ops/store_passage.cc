#include "ops/store_passage.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "base/status.h"
#include "config/kubeadm.h"
#include "ledger/log_reader.h"
#include "ledger/store_id.h"
#include "ops/authority.h"
#include "ops/backups.h"
#include "text/escape.h"

namespace ops {
namespace {

stores::Deadline DeadlineForMove(const Context& context) {
  return Backups::Of(context.env, context.config, context.cluster).Deadlines()();
}

std::vector<config::Store> StoresBesides(const Context& context, const StoreLocation& to) {
  std::vector<config::Store> stores;
  for (const std::string& name : context.cluster.stores) {
    const config::Store& store = *context.config.FindStore(name);
    if (config::PortableLocation(store) != to) stores.push_back(store);
  }
  return stores;
}

std::string LocationOfStore(const config::Store& store) {
  return config::PortableLocation(store).location;
}

// Nothing if the cluster has `to`, and no other store is named.
absl::StatusOr<std::optional<config::Store>> StoreToLeave(const Context& context,
                                                          const StoreMove& move,
                                                          const StoreLocation& to) {
  std::vector<config::Store> stores = StoresBesides(context, to);
  if (!move.from.empty()) {
    ASSIGN_OR_RETURN(const config::Store named, ParseStore(context.env, {.location = move.from}));
    std::erase_if(stores, [&](const config::Store& one) {
      return LocationOfStore(one) != LocationOfStore(named);
    });
  } else if (stores.size() < context.cluster.stores.size()) {
    return std::optional<config::Store>();
  } else if (stores.size() > 1) {
    std::erase_if(stores, [](const config::Store& one) { return !one.path.empty(); });
  }
  if (stores.size() == 1) return std::optional(stores.front());
  std::string all;
  for (const StoreLocation& store : PortableStores(context.config, context.cluster))
    all += (all.empty() ? "" : ", ") + store.location;
  return Failure(kUsage, fmt::format("give --from with the store of `{}` to move, one of: {}",
                                     context.cluster.name, all));
}

// A theft makes a former store one of the cluster's again if a keeper still writes there.
bool NamesStoreInUse(const Context& context, const StoreMove& move, const Passage& passage) {
  if (move.from.empty()) return false;
  const auto named = StoreToLeave(context, move, config::PortableLocation(passage.to));
  return named.ok() && named->has_value() &&
         std::ranges::count(passage.former_stores, config::PortableLocation(**named)) == 0;
}

// Whoever deletes the old store would delete the new one.
bool LiesInStore(const config::Store& inner, const config::Store& outer) {
  if (inner.type != outer.type) return false;
  if (inner.type == config::Store::Type::kS3) {
    return inner.endpoint == outer.endpoint && inner.bucket == outer.bucket &&
           (outer.prefix.empty() || config::IsInside(inner.prefix, outer.prefix));
  }
  const auto resolved = [](const std::string& path) {
    std::error_code error;
    const std::string real = std::filesystem::weakly_canonical(path, error);
    return error ? path : real;
  };
  return config::IsInside(resolved(inner.path), resolved(outer.path));
}

// Empty if it has none.
absl::StatusOr<std::string> IdInStore(const Context& context, const Passage& passage,
                                      const config::Store& store) {
  ASSIGN_OR_RETURN(const auto opened, OpenForMove(context, passage, store));
  const auto id = ledger::ReadStoreId(*opened, context.cluster.name, DeadlineForMove(context));
  if (ledger::StoreFailed(id.status()))
    return WithExit(kUnreachable, base::Annotate(id.status(), LocationOfStore(store)));
  return id.value_or("");
}

// OK if `from` can be read, and `to` is a copy of it.
absl::Status CheckSourceIsKept(const Context& context, const Passage& passage) {
  ASSIGN_OR_RETURN(const std::string original, IdInStore(context, passage, *passage.from));
  ASSIGN_OR_RETURN(const std::string copy, IdInStore(context, passage, passage.to));
  if (original == copy) return absl::OkStatus();
  return absl::NotFoundError(LocationOfStore(*passage.from) + " has lost its backups");
}

absl::Status FindUnfinished(const Context& context, const repository::KitRecord& record,
                            Passage* passage) {
  const StoreLocation to = config::PortableLocation(passage->to);
  const StoreLocation &source = *record.moving_from, target = record.successor.value_or(to);
  if (to != target && to != source) {
    std::string back = text::ShellQuote(source.location);
    for (const std::string& option : source.options)
      back += " --to-option " + text::ShellQuote(option);
    return Failure(kUnsafe, fmt::format("`{}` is being moved to {}: finish that, or give it up "
                                        "with `store move {}`",
                                        context.cluster.name, target.location, back));
  }
  passage->stage = to == target ? MoveStage::kBegun : MoveStage::kBack;
  const StoreLocation& left = to == target ? source : target;
  // The context has the access of this machine.
  const std::vector<config::Store> stores = StoresBesides(context, to);
  if (const auto reached = std::ranges::find(stores, left.location, LocationOfStore);
      reached != stores.end()) {
    passage->from = *reached;
    return absl::OkStatus();
  }
  if (passage->stage == MoveStage::kBack)
    passage->lost = absl::UnavailableError(left.location + " cannot be read");
  ASSIGN_OR_RETURN(passage->from, ParseStore(context.env, left));
  return absl::OkStatus();
}

// With the access that this machine has to `to`, if it is a bucket of the same service.
absl::Status UseFormerStore(const Context& context, const config::Store& former, Passage* passage) {
  ASSIGN_OR_RETURN(config::Store from, ParseStore(context.env, config::PortableLocation(former)));
  if (from.type == config::Store::Type::kS3 && from.endpoint == passage->to.endpoint) {
    from.credentials = passage->to.credentials;
    from.profile = passage->to.profile;
    from.ca_file = passage->to.ca_file;
  }
  from.name = AddStore(from, &passage->config);
  passage->from = from;
  passage->lost = CheckSourceIsKept(context, *passage);
  return absl::OkStatus();
}

}  // namespace

Context Passage::ContextOf(const Context& context) const {
  return ContextFor(context, config, *config.FindCluster(context.cluster.name));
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
  absl::StatusOr<Authority> authority = Authority::Open(passage.ContextOf(context));
  // A bucket that refuses the new credentials seems to have no record.
  if (!authority.ok() && to->path.empty())
    RETURN_IF_ERROR(IdInStore(context, passage, *to).status());
  RETURN_IF_ERROR(authority.status());
  const repository::KitRecord& record = authority->record();
  passage.former_stores = record.former_stores;
  if (record.moving_from.has_value()) {
    RETURN_IF_ERROR(FindUnfinished(context, record, &passage));
  } else if (record.successor != portable || NamesStoreInUse(context, move, passage)) {
    ASSIGN_OR_RETURN(passage.from, StoreToLeave(context, move, portable));
  }
  if (!passage.from.has_value()) {
    passage.stage = MoveStage::kOver;
    return passage;
  }
  if (passage.stage == MoveStage::kNew && LiesInStore(passage.to, *passage.from)) {
    return Failure(kUsage, fmt::format("{} is, or lies inside, the store that is to be left: give "
                                       "one outside {}",
                                       portable.location, LocationOfStore(*passage.from)));
  }
  passage.from->name = AddStore(*passage.from, &passage.config);
  if (passage.lost.ok() && std::ranges::count(cluster.stores, passage.from->name) == 0)
    cluster.stores.push_back(passage.from->name);
  return passage;
}

absl::StatusOr<KeeperPassage> FindPassageOf(const Context& context, const StoreMove& move,
                                            const FoundKeeper& keeper) {
  KeeperPassage own;
  ASSIGN_OR_RETURN(own.passage, FindPassage(context, move));
  ASSIGN_OR_RETURN(own.keeper, ParseKeeper(keeper));
  Passage& passage = own.passage;
  const config::Cluster* const cluster = own.keeper.config.FindCluster(context.cluster.name);
  if (cluster == nullptr) {
    return Failure(kUsage, fmt::format("the keeper of {} does not back up `{}`", keeper.host,
                                       context.cluster.name));
  }
  const auto has = [&](auto fits) {
    return std::ranges::any_of(cluster->stores, [&](const std::string& name) {
      own.store = *own.keeper.config.FindStore(name);
      return fits(config::PortableLocation(own.store));
    });
  };
  const StoreLocation to = config::PortableLocation(passage.to);
  const std::string from = passage.from ? LocationOfStore(*passage.from) : to.location;
  if (!has([&](const StoreLocation& one) { return one == to; })) {
    // A keeper may reach a store by other options than this machine.
    if (passage.from && has([&](const StoreLocation& one) { return one.location == from; }))
      return own;
    if (has([&](const auto& one) { return std::ranges::count(passage.former_stores, one) > 0; })) {
      RETURN_IF_ERROR(UseFormerStore(context, own.store, &passage));
      return own;
    }
    if (!has([&](const StoreLocation& one) { return one.location == to.location; })) {
      return Failure(kUsage, fmt::format("{} on {} has no store {}: give --from with the one to "
                                         "leave, which the kit must name as the keepers do",
                                         keeper.config_path, keeper.host, from));
    }
  }
  passage.from.reset();
  return own;
}

// The copy has the id of its original, which tells it from the backups of another cluster.
absl::Status CheckPassage(const Context& context, const Passage& passage) {
  const std::string& name = context.cluster.name;
  const std::string to_text = LocationOfStore(passage.to);
  if (!passage.from.has_value() || !passage.lost.ok())
    return IdInStore(context, passage, passage.to).status();
  ASSIGN_OR_RETURN(const std::string original, IdInStore(context, passage, *passage.from));
  if (passage.to.type == config::Store::Type::kFile &&
      !base::Exists(context.env.files, passage.to.path) &&
      base::Exists(context.env.files, base::DirName(passage.to.path))) {
    return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(const auto to, OpenForMove(context, passage, passage.to));
  const auto held = to->List({.prefix = name + "/", .limit = 1}, DeadlineForMove(context));
  if (!held.ok()) return WithExit(kUnreachable, base::Annotate(held.status(), to_text));
  if (held->empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::string copy, IdInStore(context, passage, passage.to));
  if (copy == original) return absl::OkStatus();
  return Failure(kUnsafe, fmt::format("{} has other backups under the name `{}`: give an empty "
                                      "store, or another prefix",
                                      to_text, name));
}

absl::StatusOr<std::shared_ptr<stores::Store>> OpenForMove(const Context& context,
                                                           const Passage& passage,
                                                           const config::Store& store) {
  const repository::OpenedStore opened =
      repository::OpenStores(context.env, passage.config, {.stores = {store.name}}).front();
  RETURN_IF_ERROR(WithExit(kUnreachable, base::Annotate(opened.status, LocationOfStore(store))));
  return opened.store;
}

}  // namespace ops
