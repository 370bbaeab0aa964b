#include "repository/recoveries.h"

#include <fmt/format.h>

#include <functional>
#include <map>

#include "base/status.h"
#include "ledger/log_reader.h"
#include "ledger/signed.h"

namespace repository {
namespace {

constexpr std::string_view kRecoveryKind = "recovery";
constexpr int kRecoveryDepthMax = 8;

// No cluster's name has a '='.
std::string RecoveriesOf(const std::string& cluster) { return cluster + "=recoveries"; }

absl::StatusOr<nlohmann::json> ParseRecovery(std::string_view text) {
  using nlohmann::json;
  json report = json::parse(
      text, [](int depth, json::parse_event_t, json&) { return depth <= kRecoveryDepthMax; },
      /*allow_exceptions=*/false);
  if (!report.is_object()) return absl::DataLossError("it is not a JSON object");
  return report;
}

absl::StatusOr<nlohmann::json> ReadRecovery(const Repository& backups, stores::Store& store,
                                            const std::string& name) {
  ASSIGN_OR_RETURN(const std::string bytes,
                   stores::GetBytes(store, name, stores::kReplaceBytesMax, backups.Deadlines()()));
  ASSIGN_OR_RETURN(const std::string_view line,
                   ledger::SignedLine(kRecoveryKind, name, bytes, backups.catalog().trusted));
  return ParseRecovery(line);
}

}  // namespace

absl::Status RecordRecovery(const Repository& backups, const std::string& name,
                            const nlohmann::json& report) {
  ASSIGN_OR_RETURN(const WriterKeys keys, LoadWriterKeys(backups.env(), backups.config()));
  const std::string object = base::JoinPath(RecoveriesOf(backups.cluster().name), name);
  const std::string bytes = ledger::SignJson(kRecoveryKind, object, report, keys.signing);
  absl::Status outcome = absl::UnavailableError("the cluster has no store");
  for (const OpenedStore& store : backups.Connect()) {
    const absl::Status put = store.status.ok()
                                 ? store.store->Replace(object, bytes, backups.Deadlines()())
                                 : store.status;
    if (!outcome.ok()) outcome = base::Annotate(put, "store " + store.name);
  }
  return outcome;
}

std::string RecoveryInbox(const std::string& state_dir, const std::string& cluster) {
  return base::JoinPath(state_dir, RecoveriesOf(cluster));
}

absl::Status RecordInbox(const Repository& backups) {
  base::Files& files = backups.env().files;
  const std::string inbox = RecoveryInbox(backups.config().state_dir, backups.cluster().name);
  if (!base::Exists(files, inbox)) return absl::OkStatus();
  const auto record = [&](const std::string& name) -> absl::Status {
    const std::string path = base::JoinPath(inbox, name);
    ASSIGN_OR_RETURN(const base::FileInfo info, files.Stat(path));
    if (info.size_bytes > stores::kReplaceBytesMax) return absl::DataLossError("it exceeds 1 MiB");
    ASSIGN_OR_RETURN(const std::string text, base::ReadFile(files, path));
    ASSIGN_OR_RETURN(const nlohmann::json report, ParseRecovery(text));
    RETURN_IF_ERROR(RecordRecovery(backups, name, report));
    return files.Remove(path);
  };
  ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(inbox));
  absl::Status first;
  for (const std::string& name : names) {
    if (name.ends_with(".json")) first.Update(base::Annotate(record(name), name));
  }
  return first;
}

Recoveries ReadRecoveries(const Repository& backups, size_t count) {
  Recoveries found;
  std::map<std::string, std::vector<stores::Store*>, std::greater<>> copies;
  for (const ledger::ReadableStore& store : backups.readable()) {
    const absl::Status listed =
        ledger::ListAll(*store.store, RecoveriesOf(backups.cluster().name) + "/",
                        backups.Deadlines(), [&](const stores::ObjectInfo& object) {
                          if (object.name.ends_with(kRecoveryBegunEnding)) return;
                          copies[object.name].push_back(store.store.get());
                        });
    if (!listed.ok()) found.failures.push_back(base::Annotate(listed, "store " + store.name));
  }
  for (const auto& [name, holders] : copies) {
    if (found.reports.size() == count || found.failures.size() >= count) break;
    absl::StatusOr<nlohmann::json> report = ReadRecovery(backups, *holders.front(), name);
    for (size_t i = 1; i < holders.size() && !report.ok(); ++i) {
      report = ReadRecovery(backups, *holders[i], name);
    }
    if (report.ok()) {
      found.reports.push_back(*std::move(report));
    } else {
      found.failures.push_back(base::Annotate(report.status(), name));
    }
  }
  return found;
}

}  // namespace repository
