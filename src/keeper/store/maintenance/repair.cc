#include "maintenance/repair.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/status.h"
#include "ledger/compact.h"
#include "ledger/sidecars.h"
#include "maintenance/collect.h"
#include "repository/blocks.h"
#include "repository/heal.h"
#include "repository/notes.h"
#include "repository/side_records.h"
#include "repository/writer.h"

namespace maintenance {
namespace {

std::vector<ledger::ReadableStore> AnsweringStores(const repository::Repository& repository) {
  std::vector<ledger::ReadableStore> stores = repository.readable();
  for (const auto& unreadable : repository.catalog().unreadable) {
    std::erase_if(stores, [&](const auto& store) { return store.name == unreadable.first; });
  }
  return stores;
}

// A roll-up that is damaged everywhere cannot be copied, but its intact segments can, one by one.
absl::Status OpenDamagedRollUps(repository::Repository& repository) {
  std::set<std::string> damaged;
  for (const catalog::Object& object : repository.inventory().objects) {
    for (const std::string& store : object.damaged) damaged.insert(object.In(store).name);
  }
  return repository.OpenBlocks([&](const catalog::Object& block) {
    return std::all_of(block.held.begin(), block.held.end(),
                       [&](const auto& held) { return damaged.contains(held.second.name); });
  });
}

absl::StatusOr<std::vector<catalog::Object>> ScanAnyCopy(const repository::Repository& repository,
                                                         const catalog::Object& block) {
  absl::Status failure = absl::DataLossError("no store has an intact copy");
  for (const ledger::ReadableStore& store : repository.readable()) {
    if (!block.held.contains(store.name)) continue;
    const auto bytes =
        repository::ReadBlock(*store.store, block, block.In(store.name), repository.Deadlines()());
    if (bytes.ok()) return repository::ScanBlock(block, *bytes, repository.keys().identities);
    failure = bytes.status();
  }
  return base::Annotate(failure, block.name);
}

// An object that could not be copied may be damaged at its source. Until that is recorded, `status`
// advises another copy.
std::vector<repository::BadCopy> CopiesInDoubt(const repository::Repository& repository,
                                               const std::vector<repository::BadCopy>& failed) {
  std::vector<repository::BadCopy> copies;
  for (const ledger::ReadableStore& store : repository.readable()) {
    for (const repository::BadCopy& bad : failed) {
      if (bad.store != store.name) copies.push_back({bad.name, store.name, bad.why});
    }
  }
  return copies;
}

}  // namespace

absl::StatusOr<Restored> RestoreCopies(repository::Repository& repository, bool check,
                                       const std::string& scratch_dir) {
  const repository::Environment env = repository.env();
  const config::Config& config = repository.config();
  // An index that is lost is rebuilt below, or reported.
  OpenDamagedRollUps(repository).IgnoreError();
  ASSIGN_OR_RETURN(repository::HealResult objects,
                   repository::Heal(env.files, env.clock, repository.inventory(),
                                    repository.readable(), check, scratch_dir));
  std::erase_if(objects.failed, [&](const repository::BadCopy& copy) {
    return ledger::IsDamage(copy.why) && repository.catalog().undelivered.contains(copy.name);
  });
  // A store is of little use without the logs, whoever wrote them.
  ASSIGN_OR_RETURN(
      const ledger::LogRepair logs,
      repository::RepairLogs(env, config, repository.readable(), repository.catalog()));
  RETURN_IF_ERROR(repository::NoteAllFacts(env, config, repository.cluster(), repository.readable(),
                                           objects.facts));
  RETURN_IF_ERROR(repository.RecordDamage(CopiesInDoubt(repository, objects.failed)));

  Restored result{.copied = objects.copied,
                  .replaced = objects.healed,
                  .bytes = objects.bytes,
                  .log_objects = logs.written,
                  .failed = std::move(objects.failed)};
  result.failed.insert(result.failed.end(), logs.failed.begin(), logs.failed.end());

  RETURN_IF_ERROR(repository.Reload());
  if (!config.signing_key_file.empty()) {
    ASSIGN_OR_RETURN(result.sidecars, RestoreSidecars(repository, check, &result.failed));
  }
  if (result.sidecars > 0) RETURN_IF_ERROR(repository.Reload());

  result.log_objects +=
      repository::CopySideRecords(repository, AnsweringStores(repository), check, &result.failed);
  const std::string everything = repository.cluster().name + "/";
  for (const auto& [store, why] : repository.Unreachable()) {
    result.failed.push_back({everything, store, why});
  }
  return result;
}

absl::StatusOr<uint64_t> RestoreSidecars(const repository::Repository& repository, bool check,
                                         std::vector<repository::BadCopy>* failed) {
  // A key that was trusted without verification must not gain this keeper's signature.
  if (repository.catalog().trusted.size() > repository.keys().trusted.size()) return 0;
  ASSIGN_OR_RETURN(const repository::WriterKeys keys,
                   repository::LoadWriterKeys(repository.env(), repository.config()));
  const std::vector<ledger::ReadableStore> stores = AnsweringStores(repository);
  ledger::SidecarWriter writer(
      repository.catalog(), stores, keys.signing, repository.Deadlines(),
      [&](const catalog::Object& block) { return ScanAnyCopy(repository, block); });
  for (ledger::BadCopy& bad : writer.EnsureAll(check)) failed->push_back(std::move(bad));
  return writer.written();
}

absl::StatusOr<std::string> CheckpointNow(repository::Repository& repository) {
  const repository::Environment env = repository.env();
  const config::Config& config = repository.config();
  std::vector<ledger::ReadableStore> pruning;
  for (const repository::OpenedStore& store : repository.stores()) {
    RETURN_IF_ERROR(base::Annotate(store.status, "store " + store.name));
    ASSIGN_OR_RETURN(auto opened, repository.ForDeleting(store.name));
    pruning.push_back({store.name, std::move(opened)});
  }
  if (repository.inventory().timelines.empty()) return absl::NotFoundError("there are no backups");
  const catalog::Timeline timeline = repository.inventory().timelines.back();
  ASSIGN_OR_RETURN(const repository::WriterKeys keys, repository::LoadWriterKeys(env, config));
  ASSIGN_OR_RETURN(
      const std::string writer,
      repository::ProvenWriterId(env, config, repository.cluster(), repository.readable()));

  const ledger::Compaction compaction{env.clock, repository.readable(), pruning,
                                      repository.Deadlines()};
  ASSIGN_OR_RETURN(ledger::Catalog known, repository.Load());
  ASSIGN_OR_RETURN(std::string name,
                   ledger::WriteCheckpoint(compaction, std::move(known), writer, keys.signing));
  RETURN_IF_ERROR(repository.Note(timeline, {ledger::Announcement(name)}));
  RETURN_IF_ERROR(repository.Reload());
  RETURN_IF_ERROR(
      CollectLogs(repository, compaction, repository.catalog(), writer, keys.signing).status());
  return name;
}

absl::Status CheckpointIfDue(repository::Repository& repository) {
  const ledger::Compaction reading{repository.env().clock, repository.readable(),
                                   repository.readable(), repository.Deadlines()};
  for (int round = 0; round < 2; ++round) {
    const ledger::Catalog& known = repository.catalog();
    if (!ledger::CheckpointIsDue(known) && !ledger::RetirementIsDue(reading, known)) break;
    RETURN_IF_ERROR(CheckpointNow(repository).status());
    RETURN_IF_ERROR(repository.Reload());
  }
  return absl::OkStatus();
}

}  // namespace maintenance
