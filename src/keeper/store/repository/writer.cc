#include "repository/writer.h"

#include <fmt/format.h>

#include <chrono>
#include <optional>
#include <set>

#include "base/log.h"
#include "base/status.h"
#include "ledger/findings.h"
#include "ledger/heads.h"
#include "ledger/log_reader.h"
#include "ledger/names.h"
#include "repository/guard_names.h"
#include "repository/notes.h"

namespace repository {
namespace {

// A store that is down must not delay a backup for long.
constexpr base::Duration kWriterCheckTimeout = std::chrono::seconds(10);

// Why the log of `place` in the state directory cannot go on in a store; empty: it can.
absl::StatusOr<std::string> BreakInLog(Environment env, const config::Config& config,
                                       const vault::SigningKey& key, const ledger::Place& place,
                                       const std::vector<const ledger::ReadableStore*>& stores) {
  const auto log = ledger::LogWriter::Open(env.files, env.clock, LogsDir(config), place, key);
  if (absl::IsDataLoss(log.status())) return std::string(base::Message(log.status()));
  RETURN_IF_ERROR(log.status());
  for (const ledger::ReadableStore* store : stores) {
    const absl::Status continues =
        (*log)->CheckContinues(*store->store, stores::Deadline::ForBytes(env.clock, 0));
    if (!ledger::IsDiverged(continues)) continue;
    return fmt::format("store {} has records of {} that the state directory lacks", store->name,
                       place.Folder());
  }
  return std::string();
}

struct LogBreak {
  std::string why;  // empty: there is none
  ledger::Place place;
  std::vector<const ledger::ReadableStore*> stores;  // that answer; none unless one has that log
};

absl::StatusOr<LogBreak> BreakInLogs(Environment env, const config::Config& config,
                                     const config::Cluster& cluster, const vault::SigningKey& key,
                                     const std::string& writer,
                                     const std::vector<ledger::ReadableStore>& stores) {
  std::set<catalog::Timeline> timelines;
  if (base::Exists(env.files, LogsDir(config))) {
    ASSIGN_OR_RETURN(const auto own, ledger::LogWriter::TimelinesIn(env.files, LogsDir(config),
                                                                    cluster.name, writer));
    timelines.insert(own.begin(), own.end());
  }
  // A copy of the state directory may be older than a whole timeline.
  std::vector<const ledger::ReadableStore*> answering;
  std::set<catalog::Timeline> stored;
  for (const ledger::ReadableStore& store : stores) {
    const absl::Status listed = ledger::ListAll(
        *store.store, cluster.name + "/",
        [&] { return stores::Deadline::In(env.clock, kWriterCheckTimeout); },
        [&](const stores::ObjectInfo& object) {
          const std::optional<ledger::Place> place = ledger::Place::OfName(object.name);
          if (place.has_value() && place->writer == writer) stored.insert(place->timeline);
        });
    if (listed.ok()) answering.push_back(&store);
  }

  timelines.insert(stored.begin(), stored.end());
  for (const catalog::Timeline& timeline : timelines) {
    LogBreak found{.place = {cluster.name, timeline, writer}};
    ASSIGN_OR_RETURN(found.why, BreakInLog(env, config, key, found.place, answering));
    if (found.why.empty()) continue;
    if (stored.contains(timeline)) found.stores = answering;
    return found;
  }
  return LogBreak();
}

// The newest head of the broken log that a store shows.
std::string LastHeadText(Environment env, const vault::SigningKey& key, const LogBreak& broken) {
  ledger::Head newest;
  for (const ledger::ReadableStore* store : broken.stores) {
    const auto soon = [&] { return stores::Deadline::In(env.clock, kWriterCheckTimeout); };
    const uint64_t generation =
        ledger::ListHeadGeneration(*store->store, broken.place, soon()).value_or(0);
    const auto head =
        ledger::ReadNewestHead(*store->store, broken.place, generation, {key.verifying_key()}, soon)
            .head;
    if (head.ok() && head->seq > newest.seq) newest = *head;
  }
  return newest.seq == 0
             ? "no head of that log could be read"
             : fmt::format("that log's head was record {}, {}", newest.seq, newest.sha256);
}

// Begins the log of the new writer with a finding: whoever put the old copy back may have taken
// more back than that, so nothing is deleted until a person has looked.
absl::Status ReportBreak(Environment env, const config::Config& config,
                         const config::Cluster& cluster, const vault::SigningKey& key,
                         const LogBreak& broken, const std::string& writer) {
  if (broken.stores.empty()) return absl::OkStatus();
  const catalog::Timeline& timeline = broken.place.timeline;
  ASSIGN_OR_RETURN(const auto log, ledger::LogWriter::Open(env.files, env.clock, LogsDir(config),
                                                           {cluster.name, timeline, writer}, key));
  const std::string text = fmt::format(
      "a state directory was an old copy or damaged, so writer {} took over from {}: {}; {}",
      writer, broken.place.writer, broken.why, LastHeadText(env, key, broken));
  RETURN_IF_ERROR(log->Append({OpeningOf(cluster, timeline, key, "it could not continue a log"),
                               ledger::ReportedFinding(cluster.name, text)}));
  for (const ledger::ReadableStore* store : broken.stores) {
    const absl::Status shipped = log->SignHead(
        store->name, *store->store, {}, stores::Deadline::In(env.clock, kWriterCheckTimeout));
    if (shipped.ok()) continue;
    LOG_WARN("cannot record the new writer in a store yet", {"store", store->name},
             {"error", shipped});
  }
  return absl::OkStatus();
}

// Objects in the spool are stated as soon as a store takes them, so their logs must have begun.
absl::Status BeginLogsOfSpool(Environment env, const config::Config& config,
                              const config::Cluster& cluster, const vault::SigningKey& key,
                              const std::string& writer) {
  const std::string spool =
      fmt::format("{}/clusters/{}/{}", config.state_dir, cluster.name, kSpoolName);
  if (!base::Exists(env.files, spool)) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::vector<std::string> names, env.files.List(spool));
  for (const std::string& name : names) {
    const std::optional<catalog::Timeline> timeline = catalog::Timeline::Parse(name);
    if (!timeline.has_value()) continue;
    ASSIGN_OR_RETURN(const auto objects, env.files.List(base::JoinPath(spool, name)));
    if (objects.empty()) continue;
    ASSIGN_OR_RETURN(const auto log,
                     ledger::LogWriter::Open(env.files, env.clock, LogsDir(config),
                                             {cluster.name, *timeline, writer}, key));
    if (log->last_seq() > 0) continue;
    RETURN_IF_ERROR(
        log->Append({OpeningOf(cluster, *timeline, key, "it took over another writer's spool")}));
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::string> ProvenWriterId(Environment env, const config::Config& config,
                                           const config::Cluster& cluster,
                                           const std::vector<ledger::ReadableStore>& stores) {
  ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(env, config));
  ASSIGN_OR_RETURN(std::string writer, WriterId(env, config.state_dir));
  ASSIGN_OR_RETURN(const LogBreak broken,
                   BreakInLogs(env, config, cluster, keys.signing, writer, stores));
  if (!broken.why.empty()) {
    // Another cluster's check may have replaced it meanwhile. Should two replace it at once, each
    // goes on under an id of its own, which is safe.
    ASSIGN_OR_RETURN(std::string next, WriterId(env, config.state_dir));
    if (next == writer) {
      next = fmt::format("{:016x}", env.random.Next());
      // First, so that no crash leaves a new writer without it.
      RETURN_IF_ERROR(ReportBreak(env, config, cluster, keys.signing, broken, next));
      RETURN_IF_ERROR(base::WriteFileAtomically(
          env.files, base::JoinPath(config.state_dir, "writer"), next + "\n", 0600));
    }
    LOG_ERROR("the state directory is an old copy or damaged: continuing as a new writer",
              {"why", broken.why}, {"old", writer}, {"new", next});
    writer = next;
  }
  RETURN_IF_ERROR(BeginLogsOfSpool(env, config, cluster, keys.signing, writer));
  return writer;
}

std::string SpooledPath(const config::Config& config, const config::Cluster& cluster,
                        const catalog::Object& object) {
  return fmt::format("{}/clusters/{}/{}/{}/{}", config.state_dir, cluster.name, kSpoolName,
                     object.timeline.Name(), base::BaseName(object.name));
}

}  // namespace repository
