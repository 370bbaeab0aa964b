#include "ops/backup.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "agent/cluster_agent.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/bundles.h"
#include "catalog/coverage.h"
#include "ops/await_upload.h"
#include "ops/backups.h"
#include "ops/bundle.h"
#include "ops/command_target.h"
#include "ops/point.h"
#include "protocol/client.h"
#include "text/escape.h"
#include "text/format.h"

namespace ops {
namespace {

constexpr base::Duration kBundleTimeout = std::chrono::minutes(10);
// A store that has failed for the snapshot is not awaited for as long again.
constexpr base::Duration kBundleTimeoutAfterFailure = std::chrono::seconds(30);

absl::StatusOr<std::unique_ptr<agent::ClusterAgent>> CreateAgent(const Context& context) {
  auto created = agent::ClusterAgent::Create(context.env, context.config, context.cluster);
  if (!created.ok()) return WithExit(kKey, created.status());
  return created;
}

protocol::Caller CallerOf(const Context& context) {
  return {.env = context.env,
          .state_dir = context.config.state_dir,
          .cluster = context.cluster.name,
          .note = [&context](const std::string& text) { context.messages.Note(text); }};
}

// The result's `outcome` says why a store lacks the snapshot, which then waits in the spool.
absl::StatusOr<BackupResult> TakeAndStoreSnapshot(const Context& context,
                                                  const BackupRequest& request) {
  ASSIGN_OR_RETURN(const auto own, CreateAgent(context));
  ASSIGN_OR_RETURN(std::optional<agent::BackupResult> by_daemon,
                   protocol::OwnOrRequestSnapshot(
                       CallerOf(context), [&] { return own->Own(); }, request.timeout));
  BackupResult result;
  if (by_daemon.has_value()) {
    result.taken = *std::move(by_daemon);
    result.outcome = AwaitDaemonUpload(context, result.taken.object, request.timeout);
    return result;
  }
  RETURN_IF_ERROR(own->Attach());
  ASSIGN_OR_RETURN(result.taken, own->TakeSnapshot());
  result.outcome = own->WaitStored(result.taken.object.name, request.timeout);
  return result;
}

// The same for a bundle.
absl::StatusOr<TakeBundleResult> TakeAndStoreBundle(const Context& context,
                                                    base::Duration timeout = kBundleTimeout) {
  ASSIGN_OR_RETURN(const auto own, CreateAgent(context));
  ASSIGN_OR_RETURN(std::optional<agent::BundleResult> by_daemon,
                   protocol::OwnOrRequestBundle(
                       CallerOf(context), [&] { return own->Own(); }, timeout));
  TakeBundleResult result;
  if (by_daemon.has_value()) {
    result.taken = *std::move(by_daemon);
    result.outcome = AwaitDaemonUpload(context, result.taken.object, timeout);
    return result;
  }
  RETURN_IF_ERROR(own->Attach());
  ASSIGN_OR_RETURN(result.taken, own->TakeBundle());
  result.outcome = own->WaitStored(result.taken.object.name, timeout);
  return result;
}

// What some store lacks in the bundles of this keeper.
struct Unbundled {
  catalog::KeyNames keys;  // of the snapshot
  bool due = false;        // none is younger than `bundle.every`
};

void FindUnbundled(const Context& context, const catalog::Inventory& stored,
                   const catalog::Object& snapshot, Unbundled* unbundled) {
  const catalog::Time now = context.env.clock.Wall();
  catalog::KeyNames lacking = *snapshot.encryptions;
  bool due = true;
  for (const catalog::Object& bundle : stored.objects) {
    if (bundle.kind != catalog::Kind::kBundle || bundle.writer != snapshot.writer) continue;
    if (!catalog::Usable(bundle)) continue;
    lacking = catalog::KeysNotIn(bundle, std::move(lacking));
    const base::Duration age = now - bundle.last_seen.to;
    due = due && (age < base::Duration(0) || age >= context.cluster.bundle.every);
  }
  unbundled->keys.merge(lacking);
  unbundled->due = unbundled->due || due;
}

// Whether another machine would find the snapshot in each store alone. If a store has an alarm,
// the snapshot becomes suspect and `last_good` is set.
absl::Status CheckRestorable(const Context& context, catalog::Object* snapshot,
                             std::optional<catalog::GoodPoint>* last_good, Unbundled* unbundled) {
  for (const std::string& store : context.cluster.stores) {
    ASSIGN_OR_RETURN(const Backups alone, ReadAfterUpload(context, store, snapshot->name));
    const ledger::Catalog& known = alone.catalog();
    const auto listed = FindObject(known.inventory, snapshot->name);
    if (!listed.ok() || !catalog::Usable(**listed)) {
      return Failure(kDamaged,
                     fmt::format("{} was written to store {}, but cannot be restored from it: run "
                                 "`{}`",
                                 snapshot->name, store, ConfiguredCommand(context, "verify")));
    }
    FindUnbundled(context, known.inventory, **listed, unbundled);
    const std::optional<catalog::Alarm> alarm = catalog::FindAlarm(known.inventory);
    if (!alarm.has_value()) continue;
    if (snapshot->suspect.empty())
      snapshot->suspect = catalog::Suspects(known.inventory).Why(**listed);
    if (!last_good->has_value()) *last_good = alarm->last_good;
  }
  return absl::OkStatus();
}

absl::Status SuspectSnapshotFailure(const Context& context,
                                    const std::optional<catalog::GoodPoint>& last_good) {
  std::string message =
      fmt::format("the snapshot is stored, but suspect; if the change was intended, run `{}`",
                  ConfiguredCommand(context, "accept"));
  if (last_good.has_value()) {
    message += ". The last good point:\n  " + RestoreCommandFor(context, *last_good);
  }
  return Failure(kUnproven, message);
}

// The next rotation may remove these keys before a scheduled bundle has them.
absl::Status BundleIfNeeded(const Context& context, const Unbundled& unbundled) {
  const catalog::KeyNames& keys = unbundled.keys;
  if ((keys.empty() && !unbundled.due) || context.cluster.bundle.paths.empty()) {
    return absl::OkStatus();
  }
  const absl::StatusOr<TakeBundleResult> bundle = TakeAndStoreBundle(context);
  const absl::Status stored = bundle.ok() ? bundle->outcome : bundle.status();
  RETURN_IF_ERROR(WithExit(
      kUnreachable,
      base::Annotate(stored, keys.empty()
                                 ? "the snapshot is stored, but not the bundle that is due"
                                 : "the snapshot is stored, but no bundle with its keys")));
  for (const std::string& key : catalog::KeysNotIn(bundle->taken.object, keys)) {
    context.messages.Warn(fmt::format(
        "no bundle has the key for values that begin with `{}`: add the encryption configuration "
        "to `bundle.paths`",
        text::Escape(key)));
  }
  return absl::OkStatus();
}

// The snapshot may be in some stores or reach them later, and is of no use there without its keys.
void BundleAfterFailure(const Context& context, const catalog::Object& snapshot,
                        base::Duration timeout) {
  if (snapshot.encryptions->empty() || context.cluster.bundle.paths.empty()) return;
  const absl::StatusOr<TakeBundleResult> bundle =
      TakeAndStoreBundle(context, std::min(timeout, kBundleTimeoutAfterFailure));
  const absl::Status stored = bundle.ok() ? bundle->outcome : bundle.status();
  if (stored.ok()) return;
  context.messages.Warn(fmt::format("not every store has a bundle with the snapshot's keys: {}",
                                    base::Message(stored)));
}

// That shows only beside the host's earlier bundles.
void WarnIfShrunk(const Context& context, const std::string& name) {
  const absl::StatusOr<Backups> backups =
      Backups::Open(context.env, context.config, context.cluster, {.cancelled = context.cancelled});
  if (!backups.ok()) {
    context.messages.Warn(fmt::format("cannot compare the bundle with earlier ones: {}",
                                      base::Message(backups.status())));
    return;
  }
  for (const catalog::HostBundles& host : catalog::BundlesByHost(backups->inventory())) {
    for (const auto& [bundle, why] : host.incomplete) {
      if (bundle->name == name) context.messages.Warn("the bundle is incomplete: " + why);
    }
  }
}

bool BundlePassed(const agent::BundleResult& taken) {
  return taken.report.Passed() && taken.taken.refused.empty() && taken.object.strain.empty();
}

}  // namespace

absl::StatusOr<BackupResult> Backup(const Context& context, const BackupRequest& request) {
  ASSIGN_OR_RETURN(BackupResult result, TakeAndStoreSnapshot(context, request));
  for (const std::string& line : result.taken.passed_over) {
    context.messages.Warn("passed over " + text::Escape(line));
  }
  result.outcome = WithExit(kUnreachable, result.outcome);

  catalog::Object& snapshot = result.taken.object;
  std::optional<catalog::GoodPoint> last_good;
  Unbundled unbundled;
  if (result.outcome.ok())
    result.outcome = CheckRestorable(context, &snapshot, &last_good, &unbundled);
  if (!result.outcome.ok()) {
    BundleAfterFailure(context, snapshot, request.timeout);
    return result;
  }
  result.outcome = BundleIfNeeded(context, unbundled);
  if (!result.outcome.ok()) return result;
  result.restorable = true;

  if (catalog::TakenWithoutQuorum(snapshot)) {
    context.messages.Warn(
        fmt::format("the cluster has no quorum: this snapshot of {} may lack acknowledged writes",
                    result.taken.member.endpoint));
  }
  if (!snapshot.suspect.empty()) result.outcome = SuspectSnapshotFailure(context, last_good);
  return result;
}

nlohmann::json ToJson(const BackupResult& result) {
  const catalog::Object& o = result.taken.object;
  nlohmann::json proofs = nlohmann::json::array();
  for (const catalog::Proof& proof : o.proofs) {
    proofs.push_back({{"method", catalog::ProofMethodName(proof.method)},
                      {"to", proof.to},
                      {"text", ProofText(proof)}});
  }
  return {{"name", o.name},
          {"revision", o.last_revision},
          {"compact_revision", o.compact_revision},
          {"endpoint", result.taken.member.endpoint},
          {"bytes", o.plain_bytes},
          {"stored_bytes", o.stored_bytes},
          {"keys", o.key_count},
          {"proven", o.Proven()},
          {"without_quorum", catalog::TakenWithoutQuorum(o)},
          {"suspect", o.suspect},
          {"proofs", proofs}};
}

std::string ProofText(const catalog::Proof& proof) {
  switch (proof.method) {
    case catalog::Proof::Method::kRows:
      return fmt::format(
          "{} {}", text::Counted(proof.rows, "revision matches", "revisions match"),
          proof.against == "archive" ? "the archive" : base::BaseName(proof.against));
    case catalog::Proof::Method::kHashOfFile:
      return fmt::format("HashKV {:08x} at revision {}, compacted at {}", proof.hash, proof.to,
                         proof.compact_revision);
    case catalog::Proof::Method::kHashByRpc:
      return fmt::format("HashKV {:08x} matches member {}", proof.hash, proof.against);
    case catalog::Proof::Method::kRestored:
      return "restored in a drill";
  }
  return {};
}

absl::StatusOr<TakeBundleResult> TakeBundle(const Context& context) {
  ASSIGN_OR_RETURN(TakeBundleResult result, TakeAndStoreBundle(context));
  for (const bundle::Trouble& t : result.taken.taken.refused) {
    context.messages.Warn(fmt::format("not in the bundle: {}: {}", text::Escape(t.path), t.what));
  }
  for (const bundle::Trouble& t : result.taken.taken.changed) {
    context.messages.Warn(
        fmt::format("changed while it was read: {}: {}", text::Escape(t.path), t.what));
  }
  result.outcome = WithExit(kUnreachable, result.outcome);
  if (result.outcome.ok() && !BundlePassed(result.taken)) {
    result.outcome =
        Failure(kDamaged,
                "the bundle is stored, but is incomplete or failed a check" +
                    (result.taken.object.strain.empty() ? "" : ": " + result.taken.object.strain));
  }
  if (result.outcome.ok()) WarnIfShrunk(context, result.taken.object.name);
  return result;
}

nlohmann::json ToJson(const TakeBundleResult& result) {
  const agent::BundleResult& taken = result.taken;
  nlohmann::json out = ToJson(taken.report);
  out["passed"] = BundlePassed(taken);
  out["refused"] = nlohmann::json::array();
  for (const bundle::Trouble& t : taken.taken.refused) {
    out["refused"].push_back({{"path", t.path}, {"what", t.what}});
  }
  out["name"] = taken.object.name;
  out["entries"] = taken.taken.entries;
  return out;
}

}  // namespace ops
