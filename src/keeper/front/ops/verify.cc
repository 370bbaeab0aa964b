#include "ops/verify.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "agent/daemon_files.h"
#include "base/status.h"
#include "catalog/damage.h"
#include "catalog/recordings.h"
#include "ledger/copies.h"
#include "ledger/findings.h"
#include "maintenance/verify.h"
#include "ops/await_upload.h"
#include "ops/backups.h"
#include "ops/command_target.h"
#include "ops/copy.h"
#include "ops/put_back.h"
#include "repository/notes.h"
#include "repository/side_records.h"
#include "stores/s3_errors.h"

namespace ops {
namespace {

void RecordVerified(const Context& context, const std::vector<ledger::ReadableStore>& reachable,
                    const maintenance::VerifyResult& found) {
  if (found.facts.empty()) return;
  const absl::Status noted =
      repository::MayRecord(context.env, context.config)
          ? repository::NoteAllFacts(context.env, context.config, context.cluster, reachable,
                                     found.facts)
          : absl::PermissionDeniedError("that requires the signing key and the daemon's user");
  if (!noted.ok())
    context.messages.Warn(fmt::format("the result is not recorded: {}", base::Message(noted)));
}

// Without a daemon, this is what keeps a scheduled verification from being overdue.
void CountAsScheduledPass(const Context& context) {
  const config::Cluster& cluster = context.cluster;
  if (!repository::MayRecord(context.env, context.config)) return;
  const absl::Status saved = agent::SaveVerifiedByHand(context.env, context.config.state_dir,
                                                       cluster.name, cluster.stores);
  if (!saved.ok())
    context.messages.Warn(fmt::format("the pass is not recorded: {}", base::Message(saved)));
}

// The findings, and the bad copies that `copy` cannot repair.
std::vector<ledger::Finding> Irreparable(const Backups& backups,
                                         const maintenance::VerifyResult& found) {
  std::map<std::string, std::set<std::string>> bad_in;
  for (const repository::BadCopy& copy : found.bad) {
    if (ledger::IsDamage(copy.why)) bad_in[copy.name].insert(copy.store);
  }
  std::vector<ledger::Finding> lost = backups.catalog().findings;
  const std::vector<std::string>& own = backups.cluster().stores;
  const auto is_own = [&](const std::string& store) { return std::ranges::count(own, store) > 0; };
  for (const catalog::Object& object : backups.inventory().objects) {
    if (backups.catalog().undelivered.contains(object.name)) continue;
    // `status` counts an object as lost that only stores outside the configuration have.
    if (object.Available() && std::none_of(object.stores.begin(), object.stores.end(), is_own)) {
      auto loss = ledger::Finding::LostCopy(own.front(), object.name);
      if (!ledger::IsAcknowledged(backups.catalog(), loss)) lost.push_back(std::move(loss));
      continue;
    }
    const auto bad = bad_in.find(object.name);
    if (bad == bad_in.end() || !std::includes(bad->second.begin(), bad->second.end(),
                                              object.stores.begin(), object.stores.end())) {
      continue;
    }
    for (const std::string& store : bad->second) {
      auto loss = ledger::Finding::LostCopy(store, object.name);
      if (!ledger::IsAcknowledged(backups.catalog(), loss)) lost.push_back(std::move(loss));
    }
  }
  // No log records what lies beside the cluster's folder. `repair` replaces it if it can.
  for (const auto& [name, stores] : bad_in) {
    if (!name.starts_with(backups.cluster().name + "=")) continue;
    for (const std::string& store : stores) {
      auto loss = ledger::Finding::LostCopy(store, name);
      if (!ledger::IsAcknowledged(backups.catalog(), loss)) lost.push_back(std::move(loss));
    }
  }
  return lost;
}

absl::Status ReloadFindings(const Context& context, Backups* backups) {
  RETURN_IF_ERROR(backups->Reload());
  FindHiddenLogs(context, backups);
  return absl::OkStatus();
}

absl::Status RepairDamagedLogs(const Context& context, Backups* backups) {
  if (backups->catalog().findings.empty()) return absl::OkStatus();
  // That brings this host's log into the stores again.
  for (const auto& [timeline, name] : ForgottenObjects(context, *backups)) {
    RETURN_IF_ERROR(backups->Note(timeline, {}));
  }
  ASSIGN_OR_RETURN(
      const ledger::LogRepair repair,
      repository::RepairLogs(context.env, context.config, backups->readable(), backups->catalog()));
  for (const ledger::BadCopy& failure : repair.failed) {
    context.messages.Warn(fmt::format("{} in store {} is not repaired: {}", failure.name,
                                      failure.store, base::Message(failure.why)));
  }
  return ReloadFindings(context, backups);
}

absl::Status AcknowledgeLosses(const Context& context, const maintenance::VerifyResult& found,
                               Backups* backups) {
  const std::vector<catalog::Timeline>& timelines = backups->inventory().timelines;
  std::vector<ledger::Fact> facts;
  for (const ledger::Finding& finding : Irreparable(*backups, found)) {
    for (ledger::Fact& fact : ledger::Acknowledgement(backups->catalog(), finding))
      facts.push_back(std::move(fact));
  }
  if (facts.empty()) return absl::OkStatus();
  if (timelines.empty())
    return Failure(kDamaged, "no log can be read, so nothing is acknowledged: take a backup");
  RETURN_IF_ERROR(backups->Note(timelines.back(), facts));
  return ReloadFindings(context, backups);
}

absl::Status OutcomeOfVerify(const Context& context, const VerifyResult& result) {
  const auto lacks_key = [](const repository::BadCopy& c) {
    return absl::IsPermissionDenied(c.why) && !WasNotRead(c);
  };
  if (std::ranges::any_of(result.bad, lacks_key)) {
    return Failure(kKey,
                   "verification failed: a key or permission to read some objects is missing");
  }
  if (!result.log_findings.empty() || !std::ranges::all_of(result.bad, WasNotRead)) {
    return Failure(kDamaged, fmt::format("verification found damage: `{}` restores it from intact "
                                         "copies, and `{}` accepts the rest",
                                         ConfiguredCommand(context, "repair"),
                                         ConfiguredCommand(context, "verify --acknowledge")));
  }
  if (!result.empty.empty()) {
    return Failure(
        kDamaged,
        fmt::format("verification failed: a store holds no backup; run `{}` or `{}`",
                    ConfiguredCommand(context, "backup"), ConfiguredCommand(context, "copy")));
  }
  if (result.bad.empty() && result.unreachable.empty()) return absl::OkStatus();
  return Failure(kUnreachable, "verification is incomplete: a store could not be read");
}

}  // namespace

absl::StatusOr<VerifyResult> Verify(const Context& context, const VerifyRequest& request) {
  if (request.percent < 0 || request.percent > 100)
    return Failure(kUsage, "--percent must be between 0 and 100");
  ASSIGN_OR_RETURN(Backups backups, OpenBackups(context, Purpose::kVerify));
  VerifyResult result;
  for (const auto& [store, why] : backups.Unreachable())
    result.unreachable[store] = base::Message(why);
  if (request.acknowledge) {
    if (!result.unreachable.empty()) {
      return Failure(kUnreachable,
                     fmt::format("nothing is acknowledged while store {} cannot be read",
                                 result.unreachable.begin()->first));
    }
    RETURN_IF_ERROR(RepairDamagedLogs(context, &backups));
  }

  std::vector<ledger::ReadableStore> reachable = backups.readable();
  std::erase_if(reachable,
                [&](const auto& store) { return result.unreachable.contains(store.name); });
  maintenance::VerifyResult found =
      maintenance::Verify(context.env.clock, context.env.random, backups.catalog(), reachable,
                          backups.keys().identities,
                          {.percent = static_cast<int>(request.percent),
                           .deep = request.deep,
                           .reload = [&] { return backups.Load(); }},
                          [&](uint64_t done, uint64_t total) {
                            if (request.on_progress) request.on_progress(done, total);
                          });
  if (request.percent == 100 || request.acknowledge) {
    for (repository::BadCopy& copy : repository::CheckSideRecords(backups, reachable))
      found.bad.push_back(std::move(copy));
  }
  if (result.unreachable.empty()) {
    for (repository::BadCopy& copy : repository::MissingSideRecords(backups))
      found.bad.push_back(std::move(copy));
  }
  RecordVerified(context, reachable, found);
  if (request.acknowledge) RETURN_IF_ERROR(AcknowledgeLosses(context, found, &backups));

  result.logs = backups.catalog().logs;
  result.copies = found.objects;
  result.read_back = found.read_back;
  result.bytes_read = found.bytes_read;
  result.log_findings = ledger::TextsOf(backups.catalog().findings);
  for (const maintenance::Stranger& one : found.strangers)
    result.unrecorded.push_back(fmt::format("{} in store {}", one.name, one.store));
  result.empty = found.empty;
  result.acknowledged = ledger::TextsOf(backups.catalog().acknowledged);
  std::set<std::pair<std::string, std::string>> damaged;
  for (const repository::BadCopy& copy : found.bad) {
    if (ledger::IsDamage(copy.why)) damaged.emplace(copy.name, copy.store);
  }
  const std::set<std::string> redundant =
      damaged.empty() ? std::set<std::string>()
                      : catalog::RedundantLosses(catalog::WithDamage(backups.inventory(), damaged));
  for (const repository::BadCopy& copy : found.bad) {
    const auto loss = ledger::Finding::LostCopy(copy.store, copy.name);
    if (ledger::IsDamage(copy.why) && ledger::IsAcknowledged(backups.catalog(), loss)) {
      result.acknowledged.push_back(loss.Text());
    } else if (ledger::IsDamage(copy.why) && redundant.contains(copy.name)) {
      context.messages.Warn(fmt::format(
          "{} is damaged in store {}; nothing is lost, since other segments have its revisions",
          copy.name, copy.store));
    } else {
      result.bad.push_back(copy);
    }
  }
  AwaitLateManifests(backups, &result.bad);
  result.outcome = OutcomeOfVerify(context, result);
  if (request.percent == 100 && result.outcome.ok()) CountAsScheduledPass(context);
  return result;
}

nlohmann::json ToJson(const VerifyResult& result) {
  return {{"ok", result.outcome.ok()},
          {"logs", result.logs},
          {"copies", result.copies},
          {"read_back", result.read_back},
          {"bytes_read", result.bytes_read},
          {"bad", ToJson(result.bad)},
          {"log_findings", result.log_findings},
          {"strangers", result.unrecorded},
          {"empty", result.empty},
          {"unreachable", result.unreachable},
          {"acknowledged", result.acknowledged}};
}

bool WasNotRead(const repository::BadCopy& copy) {
  return absl::IsUnavailable(copy.why) || absl::IsDeadlineExceeded(copy.why) ||
         stores::IsArchived(copy.why);
}

}  // namespace ops
