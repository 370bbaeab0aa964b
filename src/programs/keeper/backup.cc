// backup: one snapshot, now.
#include "ops/backup.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "catalog/breaks.h"
#include "commands.h"
#include "ops/setup_records.h"
#include "text/escape.h"

namespace keeper {
namespace {

constexpr FlagSpec kBackupFlags[] = {
    {.name = "timeout",
     .type = FlagType::kDuration,
     .default_value = "10m",
     .help = "how long to wait for the stores"},
};

std::string SnapshotText(const agent::BackupResult& result) {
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
  out += fmt::format("check      db file intact · {} · {}\n", Counted(o.key_count, "key"),
                     Counted(o.prefix_counts.size(), "prefix", "prefixes"));
  std::string proofs;
  for (const catalog::Proof& proof : o.proofs) {
    proofs += (proofs.empty() ? "" : "; ") + ops::ProofText(proof);
  }
  out += fmt::format("point      {}  {}: {}\n", o.name,
                     !o.suspect.empty() ? "SUSPECT: " + text::Escape(o.suspect)
                     : o.Proven()       ? "proven"
                                        : "not proven yet",
                     proofs);
  return out;
}

std::string StoredText(const config::Cluster& cluster, const catalog::Object& snapshot) {
  std::string stores;
  for (const std::string& name : cluster.stores) {
    stores += fmt::format("{}{} {} ok", stores.empty() ? "" : "   ", name,
                          SizeText(snapshot.stored_bytes));
  }
  return fmt::format("stored     {}\n", stores);
}

int RunBackup(const Invocation& invocation) {
  Session session;
  const int opened = OpenForCluster(invocation, &session);
  if (opened != kOk) return opened;
  // A member on the same machine must not be slowed down.
  if (!repository::StepBack()) Warn("cannot lower the priority of this process");
  const auto result =
      ops::Backup(session.context(), {.timeout = session.flags().Duration("timeout")});
  if (!result.ok()) return Fail(result.status());
  Print(session, ops::ToJson(*result), [&] {
    return SnapshotText(result->taken) +
           (result->restorable ? StoredText(*session.cluster, result->taken.object) : "");
  });
  if (result->outcome.ok()) ops::RecordSetup(session.context());
  return EndAndCopyAudit(session, Fail(result->outcome));
}

}  // namespace

Command BackupCommand() {
  return {.name = "backup",
          .usage = "[cluster]",
          .summary = "Take a snapshot now and wait until every store has it",
          .flags = kBackupFlags,
          .run = RunBackup};
}

}  // namespace keeper
