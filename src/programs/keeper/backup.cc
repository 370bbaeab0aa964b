// backup: one full, now.
#include "backup.h"

#include <fmt/format.h>

#include "agent/request_job.h"
#include "base/status.h"
#include "base/time_text.h"
#include "catalog/breaks.h"
#include "catalog/coverage.h"
#include "commands.h"
#include "point.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kBackupFlags[] = {
    {.name = "timeout",
     .type = FlagType::kDuration,
     .default_value = "10m",
     .help = "how long the stores may take"},
};

std::string ProofText(const catalog::Proof& proof) {
  switch (proof.method) {
    case catalog::Proof::Method::kRows:
      return fmt::format("{} revisions equal to {}", CountText(proof.rows),
                         proof.against == "archive" ? "the archive's"
                                                    : "those of " + base::BaseName(proof.against));
    case catalog::Proof::Method::kHashOfFile:
      return fmt::format("HashKV {:08x} at ({}, compact {})", proof.hash, proof.to,
                         proof.compact_revision);
    case catalog::Proof::Method::kHashByRpc:
      return fmt::format("HashKV {:08x} as member {} answers", proof.hash, proof.against);
    case catalog::Proof::Method::kRestored:
      return "restored in a drill";
  }
  return {};
}

nlohmann::json ResultJson(const agent::BackupResult& result) {
  const catalog::Object& o = result.object;
  nlohmann::json proofs = nlohmann::json::array();
  for (const catalog::Proof& proof : o.proofs) {
    proofs.push_back({{"method", catalog::ProofMethodName(proof.method)},
                      {"to", proof.to},
                      {"text", ProofText(proof)}});
  }
  return {{"name", o.name},
          {"revision", o.last_revision},
          {"compact_revision", o.compact_revision},
          {"endpoint", result.member.endpoint},
          {"bytes", o.plain_bytes},
          {"stored_bytes", o.stored_bytes},
          {"keys", o.key_count},
          {"proven", o.Proven()},
          {"without_quorum", catalog::TakenWithoutQuorum(o)},
          {"suspect", o.suspect},
          {"proofs", proofs}};
}

std::string ResultText(const agent::BackupResult& result) {
  const catalog::Object& o = result.object;
  const double seconds = std::max(1e-3, std::chrono::duration<double>(result.received_in).count());
  std::string out =
      fmt::format("snapshot   {} from {} ({})  rev {}  {:.1f} s  {}/s{}\n", SizeText(o.plain_bytes),
                  result.member.endpoint,
                  catalog::TakenWithoutQuorum(o) ? "NO QUORUM"
                  : result.member.Leads()        ? "leader"
                                                 : "follower",
                  o.last_revision, seconds,
                  SizeText(static_cast<uint64_t>(static_cast<double>(o.plain_bytes) / seconds)),
                  result.yielded ? ", yielding to writers (`snapshot_bandwidth`)" : "");
  out += fmt::format("check      tree ok · {} keys · {} prefixes\n", CountText(o.key_count),
                     o.prefix_counts.size());
  std::string proofs;
  for (const catalog::Proof& proof : o.proofs) {
    proofs += (proofs.empty() ? "" : "; ") + ProofText(proof);
  }
  out += fmt::format("point      {}  {}: {}\n", o.name,
                     !o.suspect.empty() ? "SUSPECT: " + text::Escape(o.suspect)
                     : o.Proven()       ? "proven"
                                        : "not proven yet",
                     proofs);
  return out;
}

struct TakenSnapshot {
  agent::BackupResult result;
  absl::Status stored;  // why not every store has it; its copy waits in the spool then
};

absl::StatusOr<TakenSnapshot> TakeAndStore(const Session& session, agent::ClusterAgent& local,
                                           base::Duration timeout) {
  ASSIGN_OR_RETURN(std::optional<agent::BackupResult> by_daemon,
                   agent::OwnOrRequestSnapshot(local, timeout));
  if (by_daemon.has_value()) {
    const absl::Status listed = WaitListed(session, by_daemon->object.name, timeout);
    return TakenSnapshot{*std::move(by_daemon), listed};
  }
  RETURN_IF_ERROR(local.Attach());
  Progress progress(session, "snapshot");
  ASSIGN_OR_RETURN(agent::BackupResult result,
                   local.TakeSnapshot([&](uint64_t received, uint64_t remaining) {
                     progress.At(received, received + remaining);
                   }));
  const absl::Status stored = local.WaitStored(result.object.name, timeout);
  return TakenSnapshot{std::move(result), stored};
}

// Whether another machine would find the snapshot in each store alone. Where an alarm stands there,
// the snapshot becomes suspect and `last_good` is set.
absl::Status CheckRestorable(const Session& session, catalog::Object* snapshot,
                             std::optional<catalog::GoodPoint>* last_good) {
  ASSIGN_OR_RETURN(const repository::ReaderKeys keys,
                   repository::LoadReaderKeys(session.env, session.config));
  for (const repository::OpenedStore& store :
       repository::OpenStores(session.env, session.config, *session.cluster)) {
    RETURN_IF_ERROR(base::Annotate(store.status, "store " + store.name));
    ASSIGN_OR_RETURN(
        const ledger::Catalog known,
        ledger::LoadCatalog(session.env.clock, {{store.name, store.store}}, session.cluster->name,
                            {.trusted = keys.trusted, .mark_missing = true}));
    const catalog::Object* listed = FindObject(known.inventory, snapshot->name);
    if (listed == nullptr || !catalog::Usable(*listed)) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "{} was written to store {}, but cannot be restored from it: run "
                              "`engram-keeper verify`",
                              snapshot->name, store.name);
    }
    const std::optional<catalog::Alarm> alarm = catalog::FindAlarm(known.inventory);
    if (!alarm.has_value()) continue;
    if (snapshot->suspect.empty()) snapshot->suspect = catalog::WhySuspect(alarm, *listed);
    if (!last_good->has_value()) *last_good = alarm->last_good;
  }
  return absl::OkStatus();
}

int RunBackup(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  // What a backup costs must not be felt by the member beside it.
  if (!repository::StepBack()) Warn("the process cannot be made to step back");
  auto local = agent::ClusterAgent::Create(session.env, session.config, *session.cluster);
  if (!local.ok()) return Fail(kKey, base::Message(local.status()));
  auto taken = TakeAndStore(session, **local, invocation.flags->Duration("timeout"));
  if (!taken.ok()) return Fail(taken.status());
  catalog::Object& snapshot = taken->result.object;
  const auto print = [&] {
    return Print(session, ResultJson(taken->result), [&] { return ResultText(taken->result); });
  };
  if (!taken->stored.ok()) {
    print();
    return Fail(kUnreachable, base::Message(taken->stored));
  }

  std::optional<catalog::GoodPoint> last_good;
  const absl::Status restorable = CheckRestorable(session, &snapshot, &last_good);
  const int printed = print();
  if (!restorable.ok()) return Fail(restorable);
  if (session.output == Output::kTable) {
    std::string stores;
    for (const std::string& name : session.cluster->stores) {
      stores += fmt::format("{}{} {} ok", stores.empty() ? "" : "   ", name,
                            SizeText(snapshot.stored_bytes));
    }
    Emit(fmt::format("stored     {}\n", stores));
  }
  if (catalog::TakenWithoutQuorum(snapshot)) {
    Warn(fmt::format("the cluster has no quorum: this snapshot of {} may lack acknowledged writes",
                     taken->result.member.endpoint));
  }
  if (snapshot.suspect.empty()) return printed;
  return Fail(kUnproven,
              fmt::format("the snapshot is stored, but suspect; if the change was intended, run "
                          "`engram-keeper accept {}`{}",
                          session.cluster->name,
                          last_good.has_value() ? ". The last good point:\n  " +
                                                      RestoreCommandFor(session, *last_good)
                                                : ""));
}

}  // namespace

absl::StatusOr<catalog::Object> TakeBackup(const Session& session, base::Duration timeout) {
  ASSIGN_OR_RETURN(const auto local,
                   agent::ClusterAgent::Create(session.env, session.config, *session.cluster));
  ASSIGN_OR_RETURN(TakenSnapshot taken, TakeAndStore(session, *local, timeout));
  RETURN_IF_ERROR(taken.stored);
  std::optional<catalog::GoodPoint> last_good;
  RETURN_IF_ERROR(CheckRestorable(session, &taken.result.object, &last_good));
  return std::move(taken.result.object);
}

Command BackupCommand() {
  return {.name = "backup",
          .usage = "[cluster]",
          .summary = "Take a full backup now",
          .flags = kBackupFlags,
          .run = RunBackup};
}

}  // namespace keeper
