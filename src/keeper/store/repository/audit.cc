#include "repository/audit.h"

#include <fmt/format.h>
#include <pwd.h>
#include <unistd.h>

#include <cstdlib>
#include <nlohmann/json.hpp>
#include <string_view>
#include <thread>

#include "base/sha256.h"
#include "base/status.h"
#include "base/time_text.h"
#include "ledger/record.h"
#include "text/escape.h"

namespace repository {
namespace {

using nlohmann::json;

std::string PathOf(const config::Config& config) {
  return base::JoinPath(config.state_dir, "audit.jsonl");
}

std::string Who() {
  const uid_t uid = ::getuid();
  passwd entry{};
  passwd* found = nullptr;
  char buffer[4096];
  const bool named =
      ::getpwuid_r(uid, &entry, buffer, sizeof buffer, &found) == 0 && found != nullptr;
  return fmt::format("{} ({}){}", named ? found->pw_name : "?", uid, SudoText());
}

std::string DigestOf(std::string_view line) { return base::DigestToHex(base::Sha256(line)); }

// Without a last line that a crash cut short or tore.
size_t WholeBytes(std::string_view written) {
  const size_t whole = written.rfind('\n') + 1;  // npos + 1: nothing is there yet
  if (whole == 0) return 0;
  const size_t last = written.substr(0, whole - 1).rfind('\n') + 1;
  return json::accept(written.substr(last, whole - last)) ? whole : last;
}

// Waits a moment for another process that is writing its line.
absl::Status Lock(base::File& file) {
  for (int i = 0; i < 1000; ++i) {
    ASSIGN_OR_RETURN(const bool taken, file.TryLock(base::LockKind::kFlockExclusive));
    if (taken) return absl::OkStatus();
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  return base::MakeStatus(absl::StatusCode::kDeadlineExceeded, "{} is locked", file.path());
}

}  // namespace

std::string OutcomeOf(int exit_status) { return fmt::format("exit status {}", exit_status); }

std::string SudoText() {
  constexpr size_t kNameBytesMax = 256;
  const char* const name = std::getenv("SUDO_USER");
  if (name == nullptr || *name == '\0') return "";
  return ", sudo by " + text::Escape(std::string_view(name).substr(0, kNameBytesMax));
}

absl::Status Audit(Environment env, const config::Config& config, const std::string& command,
                   const std::string& outcome, const Restored& restored) {
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(env.files, config.state_dir, 0700));
  const std::string path = PathOf(config);
  const bool is_new = !base::Exists(env.files, path);
  ASSIGN_OR_RETURN(const auto file, env.files.Open(path, {.write = true, .create = true}));
  if (is_new) RETURN_IF_ERROR(env.files.SyncDirectory(config.state_dir));
  RETURN_IF_ERROR(Lock(*file));
  ASSIGN_OR_RETURN(std::string written, base::ReadFile(env.files, path));
  const size_t whole = WholeBytes(written);
  if (whole < written.size()) RETURN_IF_ERROR(file->Truncate(whole));
  written.resize(whole);
  std::string previous(ledger::kNoPrevious);
  if (!written.empty()) {
    const size_t before = written.rfind('\n', written.size() - 2);
    previous =
        DigestOf(std::string_view(written).substr(before == std::string::npos ? 0 : before + 1));
  }
  json line = {{"at", base::Rfc3339(env.clock.Wall())},
               {"who", Who()},
               {"command", command},
               {"outcome", outcome},
               {"previous", previous}};
  PutRestored(restored, &line);
  RETURN_IF_ERROR(
      file->WriteAt(whole, line.dump(-1, ' ', true, json::error_handler_t::replace) + "\n"));
  return file->Sync();
}

absl::StatusOr<AuditLog> ReadAuditLog(Environment env, const config::Config& config) {
  const std::string path = PathOf(config);
  AuditLog log;
  if (!base::Exists(env.files, path)) return log;
  ASSIGN_OR_RETURN(const std::string text, base::ReadFile(env.files, path));
  std::string previous(ledger::kNoPrevious);
  std::string_view rest = std::string_view(text).substr(0, WholeBytes(text));
  for (size_t number = 1; !rest.empty(); ++number) {
    const std::string_view line = rest.substr(0, rest.find('\n') + 1);
    rest.remove_prefix(line.size());
    const json fields = ParseFlatJson(line);
    std::optional<AuditEntry> entry = AuditEntryOf(fields);
    if (!entry.has_value() || TextField(fields, "previous") != previous) {
      log.chain.Update(base::MakeStatus(absl::StatusCode::kDataLoss,
                                        "{}: line {} does not follow the one before: it or that "
                                        "one was changed, or one between was taken out",
                                        path, number));
    }
    previous = DigestOf(line);
    if (!entry.has_value()) continue;
    entry->sha256 = previous;
    log.entries.push_back(*std::move(entry));
  }
  return log;
}

absl::StatusOr<std::vector<AuditEntry>> ReadAudit(Environment env, const config::Config& config) {
  ASSIGN_OR_RETURN(AuditLog log, ReadAuditLog(env, config));
  RETURN_IF_ERROR(log.chain);
  return std::move(log.entries);
}

uint64_t AuditLogBytes(Environment env, const config::Config& config) {
  return env.files.Stat(PathOf(config)).value_or(base::FileInfo()).size_bytes;
}

json ParseFlatJson(std::string_view line) {
  const auto flat = [](int depth, json::parse_event_t, json&) { return depth <= 1; };
  json fields = json::parse(line, flat, /*allow_exceptions=*/false);
  return fields.is_object() ? fields : json::object();
}

std::string TextField(const json& fields, const char* name) {
  const auto found = fields.find(name);
  return found != fields.end() && found->is_string() ? found->get<std::string>() : "";
}

void PutRestored(const Restored& restored, json* fields) {
  if (!restored.what.empty()) (*fields)["restored"] = restored.what;
  // Without `what`, a command has set out to restore.
  if (!restored.action.empty())
    fields->update({{"cluster", restored.cluster}, {"action", restored.action}});
}

std::optional<AuditEntry> AuditEntryOf(const json& fields) {
  const std::optional<base::Duration> at = base::ParseRfc3339(TextField(fields, "at"));
  if (!at.has_value()) return std::nullopt;
  return AuditEntry{.at = *at,
                    .who = TextField(fields, "who"),
                    .command = TextField(fields, "command"),
                    .outcome = TextField(fields, "outcome"),
                    .restored = {.what = TextField(fields, "restored"),
                                 .cluster = TextField(fields, "cluster"),
                                 .action = TextField(fields, "action")}};
}

}  // namespace repository
