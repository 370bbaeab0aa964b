// Compares a member's db with its own WAL, which has checksums. When two members differ and there
// is no third to ask, this often shows which one is wrong. Any thread; blocks.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "base/status_mark.h"
#include "mvcc/backend.h"

namespace member {

struct ChangedRecord {
  int64_t revision = 0;
  // The WAL does not say which puts failed, so in rare cases a record that is older than the WAL
  // only looks changed. A finding that is not certain is good for telling which of two dbs is
  // wrong.
  bool certain = false;
};

// On an error that reports a certain finding.
inline constexpr base::StatusMark kDbContradictsWal{"engram/db-contradicts-wal"};

// Returns a record that is not what the WAL's put of it has written. Nothing if there is none among
// those that the WAL still covers.
absl::StatusOr<std::optional<ChangedRecord>> FindChangedRecord(base::Files& files,
                                                               const std::string& wal_dir,
                                                               mvcc::Backend& backend);

}  // namespace member
