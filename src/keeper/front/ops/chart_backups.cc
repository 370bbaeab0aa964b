#include "ops/chart_backups.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>

#include "agent/keepers.h"
#include "base/status.h"
#include "catalog/coverage.h"
#include "catalog/windows.h"
#include "ops/backups.h"
#include "repository/keyring.h"
#include "repository/kit_record.h"
#include "repository/store_contents.h"
#include "repository/verdicts.h"

namespace ops {
namespace {

constexpr base::Duration kChartRequestTimeout = std::chrono::seconds(10);

// `chart secret` has left a record, so a store without it is another one, or was emptied.
absl::Status CheckSecretIsInForce(const Context& context, const Backups& backups) {
  if (context.config.kit_signer.empty())
    return Failure(kUsage, "this needs the configuration that `engram-keeper chart secret` makes");
  ASSIGN_OR_RETURN(const auto kit, vault::VerifyingKey::Parse(context.config.kit_signer));
  ASSIGN_OR_RETURN(const auto own, repository::LoadWriterKeys(context.env, context.config));
  repository::KitFolders folders(backups);
  ASSIGN_OR_RETURN(const auto record, repository::ReadKitRecord(folders, kit));
  if (record.has_value() && !record->kit_replaced &&
      record->signers.contains(own.signing.verifying_key().ToString())) {
    return absl::OkStatus();
  }
  // The record may be there, but hidden or damaged.
  for (const std::string& warning : folders.TakeWarnings()) return Failure(kUnreachable, warning);
  return Failure(kKey,
                 fmt::format("the store does not know the keys of `{}`: it was emptied, or they "
                             "were revoked. Put the backups back, or make the Secret again "
                             "with `engram-keeper chart secret` and the newest kit",
                             context.cluster.name));
}

// A new keeper on a host of the same name proves nothing here: a release in another namespace has
// pods of the same names.
absl::StatusOr<bool> AnotherClusterIsLive(const Context& context, const Backups& backups) {
  const catalog::Time now = context.env.clock.Wall();
  const auto records = repository::ReadLastVerdicts(repository::RecordsOf(backups), now);
  for (const absl::Status& failure : records.unlisted) return WithExit(kUnreachable, failure);
  for (const absl::Status& failure : records.failures) {
    // Those would never end, and a keeper that runs replaces its verdict.
    if (!absl::IsDataLoss(failure) && !absl::IsPermissionDenied(failure))
      return WithExit(kUnreachable, failure);
  }
  for (const agent::KeeperState& keeper : agent::KeepersNow(records.keepers, now)) {
    if (!keeper.SawQuorum()) continue;
    if (keeper.Runs()) return true;
    if (keeper.dated_ahead) {
      return Failure(kUnproven,
                     keeper.SilenceText() +
                         ": correct the clocks, or if it is gone, run `engram-keeper retire`");
    }
  }
  return false;
}

bool IsReadableSnapshot(const Backups& backups, const catalog::Object& object) {
  const auto has_identity = [&](const std::string& recipient) {
    return repository::FindIdentity(backups.keys().identities, recipient) != nullptr;
  };
  return object.kind == catalog::Kind::kFull && catalog::Usable(object) &&
         (object.recipients->empty() || std::ranges::any_of(*object.recipients, has_identity));
}

ChartBackups EndOfBackups(const catalog::Inventory& inventory) {
  catalog::Time end{0};
  std::map<catalog::Timeline, ChartBackups> timelines;
  for (const catalog::Object& object : inventory.objects) {
    if (object.kind != catalog::Kind::kFull && object.kind != catalog::Kind::kSegment) continue;
    end = std::max(end, object.last_seen.to);
    ChartBackups& last = timelines[object.timeline];
    last.revision = std::max(last.revision, object.last_revision);
    last.auth_revision = std::max(last.auth_revision, object.rights / 2);  // see capture::RightsOf
  }
  ChartBackups found;
  for (const catalog::Timeline& timeline : catalog::TimelinesOf(inventory)) {
    if (timelines.contains(timeline)) found = timelines[timeline];
  }
  found.kind = ChartBackups::kExist;
  found.end = std::chrono::ceil<std::chrono::seconds>(end);
  return found;
}

// Also one of which only a delete marker is left.
absl::StatusOr<bool> HasAnyTimeline(const Context& context, const Backups& backups) {
  for (const ledger::ReadableStore& store : backups.readable()) {
    ASSIGN_OR_RETURN(
        const std::vector<std::string> folders,
        stores::ListFolders(*store.store, context.cluster.name + "/", backups.Deadlines()()));
    ASSIGN_OR_RETURN(const std::vector<std::string> hidden,
                     repository::HiddenLogHeads(context.env, *context.config.FindStore(store.name),
                                                context.cluster.name));
    if (!folders.empty() || !hidden.empty()) return true;
  }
  return false;
}

}  // namespace

absl::StatusOr<ChartBackups> FindChartBackups(const Context& context) {
  ASSIGN_OR_RETURN(const Backups backups,
                   Backups::Open(context.env, context.config, context.cluster,
                                 {.stores_alone = true, .timeout = kChartRequestTimeout}));
  for (const auto& [store, why] : backups.Unreachable())
    return WithExit(kUnreachable, base::Annotate(why, "store " + store));
  RETURN_IF_ERROR(CheckSecretIsInForce(context, backups));
  const std::string& name = context.cluster.name;
  if (backups.catalog().untrusted_signer && !backups.catalog().findings.empty()) {
    return Failure(kKey,
                   fmt::format("the store has backups of `{}` that these keys do not trust: make "
                               "the Secret with their kit, or with another --name",
                               name));
  }
  ASSIGN_OR_RETURN(const bool live, AnotherClusterIsLive(context, backups));
  if (live) return ChartBackups{ChartBackups::kLive};
  if (std::ranges::any_of(backups.inventory().objects, [&](const catalog::Object& object) {
        return IsReadableSnapshot(backups, object);
      })) {
    return EndOfBackups(backups.inventory());
  }
  ASSIGN_OR_RETURN(const bool began, HasAnyTimeline(context, backups));
  if (!began) return ChartBackups{ChartBackups::kNone};
  return Failure(
      kDamaged,
      fmt::format("a cluster was backed up as `{}`, but the store has no snapshot that these "
                  "keys can read: `engram-keeper verify` says why. To start empty, make "
                  "the Secret with another --name",
                  name));
}

}  // namespace ops
