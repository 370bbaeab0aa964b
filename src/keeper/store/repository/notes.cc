#include "repository/notes.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/status.h"
#include "ledger/names.h"
#include "repository/writer.h"

namespace repository {
namespace {

constexpr base::Duration kTimeout = std::chrono::minutes(1);
constexpr base::Duration kIdentifyTimeout = std::chrono::seconds(5);

}  // namespace

std::string LogsDir(const config::Config& config) {
  return base::JoinPath(config.state_dir, "logs");
}

ledger::Fact OpeningOf(const config::Cluster& cluster, const catalog::Timeline& timeline,
                       const vault::SigningKey& key, const std::string& why,
                       const std::optional<catalog::Timeline>& follows,
                       const catalog::Start& start) {
  return ledger::Opened{.cluster = cluster.name,
                        .cluster_id = timeline.cluster_id,
                        .keeper_version = ENGRAM_VERSION,
                        .public_key = key.verifying_key().ToString(),
                        .why = why,
                        .follows = follows.has_value() ? follows->Name() : "",
                        .start = start};
}

absl::Status NoteFacts(Environment env, const config::Config& config,
                       const config::Cluster& cluster,
                       const std::vector<ledger::ReadableStore>& stores,
                       const catalog::Timeline& timeline, const std::vector<ledger::Fact>& facts,
                       catalog::Time not_before, absl::Status* missed) {
  RETURN_IF_ERROR(CheckIsKeeper(config));
  ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(env, config));
  ASSIGN_OR_RETURN(const std::string writer, ProvenWriterId(env, config, cluster, stores));
  ASSIGN_OR_RETURN(
      const auto log,
      ledger::LogWriter::Open(env.files, env.clock, LogsDir(config),
                              {.cluster = cluster.name, .timeline = timeline, .writer = writer},
                              keys.signing));
  if (log->last_seq() == 0) {
    RETURN_IF_ERROR(
        log->Append({OpeningOf(cluster, timeline, keys.signing, "facts were stated by hand")}));
  }
  for (const ledger::ReadableStore& store : stores) {
    log->IdentifyIfNamed(facts, store.name, *store.store,
                         stores::Deadline::In(env.clock, kIdentifyTimeout));
  }
  RETURN_IF_ERROR(log->Append(facts, not_before));
  absl::Status failure;
  bool shipped = false;
  for (const ledger::ReadableStore& store : stores) {
    const absl::Status status =
        log->SignHead(store.name, *store.store, {}, stores::Deadline::In(env.clock, kTimeout));
    shipped = shipped || status.ok();
    if (!status.ok()) failure = status;
    if (missed != nullptr) missed->Update(status);
  }
  return shipped ? absl::OkStatus() : failure;
}

absl::Status NoteAllFacts(Environment env, const config::Config& config,
                          const config::Cluster& cluster,
                          const std::vector<ledger::ReadableStore>& stores,
                          const std::map<catalog::Timeline, std::vector<ledger::Fact>>& facts) {
  for (const auto& [timeline, of_timeline] : facts) {
    RETURN_IF_ERROR(NoteFacts(env, config, cluster, stores, timeline, of_timeline));
  }
  return absl::OkStatus();
}

absl::StatusOr<ledger::LogRepair> RepairLogs(Environment env, const config::Config& config,
                                             const std::vector<ledger::ReadableStore>& stores,
                                             const ledger::Catalog& known) {
  std::map<std::string, std::unique_ptr<ledger::LogWriter>> own;  // by folder
  for (const ledger::StoredLog& stored : known.stored_logs) {
    const ledger::Place& place = stored.place;
    if (config.signing_key_file.empty() ||
        !base::Exists(env.files, ledger::LocalLogPath(LogsDir(config), place))) {
      continue;
    }
    ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(env, config));
    auto log = ledger::LogWriter::Open(env.files, env.clock, LogsDir(config), place, keys.signing);
    if (absl::IsDataLoss(log.status())) continue;  // damaged itself, so it repairs nothing
    RETURN_IF_ERROR(log.status());
    const bool continues = std::none_of(stores.begin(), stores.end(), [&](const auto& store) {
      return ledger::IsDiverged(
          (*log)->CheckContinues(*store.store, stores::Deadline::In(env.clock, kTimeout)));
    });
    if (continues) own[place.Folder()] = *std::move(log);
  }
  return ledger::RepairLogs(env.clock, stores, known,
                            [&](const ledger::Place& place) { return own[place.Folder()].get(); });
}

}  // namespace repository
