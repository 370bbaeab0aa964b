// Who asked the keeper for what, and how it ended: append-only JSON lines in the state directory,
// each with the digest of the one before, so that a line that was taken out or changed shows.
// Thread-safe, and safe beside other processes on the state directory.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "config/config.h"
#include "repository/setup.h"

namespace repository {

// What a command has restored.
struct Restored {
  std::string what;  // for people: the revision; empty: nothing was restored
  std::string cluster;
  std::string action;  // the command's name: restore, apply, undelete or recover
};

struct AuditEntry {
  base::Duration at{0};
  std::string who;      // the user's name and number, and who ran sudo
  std::string command;  // as it was asked for; secrets are never part of a command line
  std::string outcome;  // empty: asked for; else how it ended
  Restored restored;
  std::string sha256;  // of its line in the state directory
};

// The `outcome` of a command that ended so.
std::string OutcomeOf(int exit_status);

// Durable on return.
absl::Status Audit(Environment env, const config::Config& config, const std::string& command,
                   const std::string& outcome, const Restored& restored = {});

// ", sudo by NAME" if the environment names the user behind sudo; else empty.
std::string SudoText();

// All entries, oldest first; none when there is no file. DataLoss names the first line that does
// not follow the one before.
absl::StatusOr<std::vector<AuditEntry>> ReadAudit(Environment env, const config::Config& config);

struct AuditLog {
  std::vector<AuditEntry> entries;  // every line that can be read, oldest first
  absl::Status chain;               // the error of ReadAudit
};
absl::StatusOr<AuditLog> ReadAuditLog(Environment env, const config::Config& config);

// Changes whenever an entry is added.
uint64_t AuditLogBytes(Environment env, const config::Config& config);

// For the log and its copies. A line that is no JSON object has no fields.
nlohmann::json ParseFlatJson(std::string_view line);
std::string TextField(const nlohmann::json& fields, const char* name);
void PutRestored(const Restored& restored, nlohmann::json* fields);
std::optional<AuditEntry> AuditEntryOf(const nlohmann::json& fields);

}  // namespace repository
