#include "ops/setup_records.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>

#include "base/status.h"
#include "config/flags.h"
#include "config/units.h"
#include "imports/import.h"
#include "ledger/store_id.h"
#include "ops/command_target.h"
#include "ops/error.h"
#include "ops/kit_source.h"
#include "ops/source.h"
#include "repository/keys_in_force.h"
#include "repository/kit_record.h"
#include "repository/setup_records.h"
#include "repository/store_contents.h"

namespace ops {
namespace {

class StoreFollower {
 public:
  StoreFollower(repository::Environment env, const std::vector<std::string>& bucket_options,
                Messages& messages, config::Config* config)
      : env_(env),
        bucket_options_(bucket_options),
        messages_(messages),
        config_(*config),
        backups_(Backups::Of(env, *config, config->clusters.front())) {}

  absl::Status Run() {
    RETURN_IF_ERROR(ReadWhatTheKitSays());
    for (size_t i = 0; i < config_.stores.size(); ++i) Visit(i);
    for (const auto& [location, missing] : missing_) {
      const std::string what = fmt::format("the keepers also wrote to {}, which the kit lacks: {}",
                                           location, missing.why);
      // A later record without it shows that a keeper went on with the stores that were read.
      if (missing.named_at < newest_) {
        messages_.Warn(what);
        continue;
      }
      return Failure(kUnreachable, what +
                                       ". It may have newer backups: make it readable, or give "
                                       "--store for each store to use");
    }
    return absl::OkStatus();
  }

 private:
  struct Missing {
    catalog::Time named_at{0};
    std::string why;
  };

  absl::Status ReadWhatTheKitSays() {
    auto keys = repository::ConfiguredKeys(backups_);
    if (!keys.ok()) return WithExit(kKey, keys.status());
    repository::KitFolders folders(backups_);
    if (const auto kit = vault::VerifyingKey::Parse(config_.kit_signer); kit.ok()) {
      const auto record = repository::ReadKitRecord(folders, *kit);
      if (!record.ok()) return absl::OkStatus();  // no store answers, which the command reports
      const repository::KitRecord said = record->value_or(repository::KitRecord());
      former_ = said.former_stores;
      // ConfigOfKit has decided on that one.
      if (said.moving_from && said.successor) former_.push_back(*said.successor);
      RETURN_IF_ERROR(repository::AddEndorsed(folders, &*keys));
    }
    trusted_ = keys->trusted;
    return absl::OkStatus();
  }

  repository::OpenedStore Open(size_t index) const {
    return repository::OpenStores(env_, config_, {.stores = {config_.stores[index].name}}).front();
  }

  void Visit(size_t index) {
    const repository::OpenedStore store = Open(index);
    if (!store.status.ok()) return;  // the command reports it
    const auto records = repository::ReadOtherStores(backups_, *store.store, trusted_);
    if (!records.ok()) return Doubt(store.name, records.status());
    for (const absl::StatusOr<repository::OtherStores>& record : *records) {
      if (!record.ok()) {
        // The catalog reports a signer that is not trusted.
        if (!absl::IsPermissionDenied(record.status())) Doubt(store.name, record.status());
        continue;
      }
      newest_ = std::max(newest_, record->at);
      for (const repository::OtherStores::Store& other : record->stores) {
        if (std::ranges::count(former_, other.where) > 0 || IsKnown(other, index)) continue;
        const auto [missing, is_new] = missing_.try_emplace(other.where.location);
        missing->second.named_at = std::max(missing->second.named_at, record->at);
        if (!is_new) continue;
        const absl::Status added = Add(other.where);
        missing->second.why = base::Message(added);
        if (added.ok()) missing_.erase(missing);
      }
    }
  }

  void Doubt(const std::string& store, const absl::Status& why) {
    messages_.Warn(fmt::format("store {}: cannot tell whether the backups have moved: {}", store,
                               base::Message(why)));
  }

  // A folder may be mounted elsewhere here. The store that names it is never the one that is meant,
  // although a copy shares its id, and a bucket of another service may share its name.
  bool IsKnown(const repository::OtherStores::Store& other, size_t named_by) const {
    for (size_t i = 0; i < config_.stores.size(); ++i) {
      const config::StoreLocation where = config::PortableLocation(config_.stores[i]);
      if (i == named_by ? where == other.where : where.location == other.where.location)
        return true;
    }
    for (size_t i = 0; i < config_.stores.size() && !other.id.empty(); ++i) {
      const repository::OpenedStore store = Open(i);
      if (i == named_by || !store.status.ok()) continue;
      const auto id =
          ledger::ReadStoreId(*store.store, backups_.cluster().name, backups_.Deadlines()());
      if (id.ok() && *id == other.id) return true;
    }
    return false;
  }

  absl::Status Add(const config::StoreLocation& where) {
    if (config_.stores.size() >= config::kKitStoresMax)
      return absl::OutOfRangeError("there are too many stores");
    RETURN_IF_ERROR(config::CheckPortable(where));
    const std::vector<std::string>& recorded = where.options;
    ASSIGN_OR_RETURN(config::Store store, ParseStore(env_, WithAccess(where, bucket_options_)));
    store.name = config::NumberedStoreName(config_.stores.size());
    store.include_deleted = config_.stores.front().include_deleted;
    ASSIGN_OR_RETURN(const std::vector<std::string> held, repository::ClustersIn(env_, store));
    if (std::ranges::count(held, backups_.cluster().name) == 0)
      return absl::NotFoundError("it holds no backups of this cluster");
    config_.clusters.front().stores.push_back(store.name);
    config_.stores.push_back(std::move(store));
    messages_.Warn(fmt::format("also reading {}{}{}, to which the keepers write: add it to the kit",
                               where.location, recorded.empty() ? "" : " with ",
                               fmt::join(recorded, " ")));
    return absl::OkStatus();
  }

  const repository::Environment env_;
  const std::vector<std::string>& bucket_options_;
  Messages& messages_;
  config::Config& config_;
  const Backups backups_;
  ledger::Trusted trusted_;
  std::vector<config::StoreLocation> former_;
  catalog::Time newest_{0};                 // of all records
  std::map<std::string, Missing> missing_;  // by location
};

}  // namespace

void RecordSetup(const Context& context) {
  if (!repository::MayRecord(context.env, context.config) ||
      context.cluster.name.ends_with(imports::ImportedName(""))) {
    return;
  }
  const Backups backups = Backups::Of(context.env, context.config, context.cluster);
  if (const std::string missed = repository::MissedMove(backups); !missed.empty())
    context.messages.Warn(missed);
  absl::Status recorded = repository::RecordRetention(backups);
  recorded.Update(repository::RecordStores(backups));
  recorded.Update(repository::PutBackKitFiles(backups));
  if (recorded.ok()) return;
  context.messages.Warn(fmt::format("this keeper's retention and stores are not recorded: {}",
                                    base::Message(recorded)));
}

void TellOfLongerRetention(const Context& context, const config::Retention& longest) {
  if (longest == context.cluster.retention) return;
  if (longest.window == repository::kUnknownWindow) {
    return context.messages.Note(fmt::format(
        "a keeper of an earlier release has not recorded its retention, so no backup expires: "
        "upgrade it, or see `{}`",
        ConfiguredCommand(context, "prune --shorten")));
  }
  context.messages.Note(fmt::format(
      "the stores record a longer retention, which holds: window {}, hourly {}, daily {}, weekly "
      "{}, monthly {}, keep_proven {}. `{}` shows what this configuration's would delete",
      longest.window == base::Duration(0) ? "none" : config::DurationText(longest.window),
      longest.hourly, longest.daily, longest.weekly, longest.monthly, longest.keep_proven,
      ConfiguredCommand(context, "prune --shorten")));
}

void TellOfLongerRetention(const Context& context, const Backups& backups) {
  if (context.config.signing_key_file.empty()) return;  // this host deletes nothing
  const absl::StatusOr<config::Retention> longest = repository::RetentionInForce(backups);
  if (longest.ok()) return TellOfLongerRetention(context, *longest);
  context.messages.Warn(std::string(base::Message(longest.status())));
}

absl::Status FollowStores(repository::Environment env,
                          const std::vector<std::string>& bucket_options, Messages& messages,
                          const std::string& cluster, config::Config* config) {
  config::Cluster& followed = *std::ranges::find(config->clusters, cluster, &config::Cluster::name);
  config::Config alone{.state_dir = config->state_dir,
                       .trusted_signers = config->trusted_signers,
                       .revoked_signers = config->revoked_signers,
                       .kit_signer = config->kit_signer,
                       .clusters = {followed}};
  alone.clusters.front().stores.clear();
  for (const std::string& name : followed.stores) {
    config::Store& store = alone.stores.emplace_back(*config->FindStore(name));
    store.name = config::NumberedStoreName(alone.stores.size() - 1);
    alone.clusters.front().stores.push_back(store.name);
  }
  RETURN_IF_ERROR(StoreFollower(env, bucket_options, messages, &alone).Run());
  for (size_t i = followed.stores.size(); i < alone.stores.size(); ++i)
    followed.stores.push_back(AddStore(alone.stores[i], config));
  return absl::OkStatus();
}

}  // namespace ops
