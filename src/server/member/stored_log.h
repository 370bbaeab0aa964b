// Reads a member's WAL, and judges whether it and the db file hold all that the member has
// acknowledged. Changes no file. The starting thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "member/db_facts.h"
#include "member/options.h"
#include "raft/types.h"
#include "wal/log.h"

namespace member {

struct DataPaths {
  std::string member_dir;
  std::string snap_dir;
  std::string wal_dir;
  std::string db;
};
DataPaths PathsOf(const MemberOptions& options);
wal::LogOptions LogOptionsOf(const MemberOptions& options);

struct StoredLog {
  std::unique_ptr<wal::Log> log;  // locked, and not resumed
  std::string dir;
  wal::Recovered recovered;  // without its entries
  // Its conf_state is empty where the members at that index are not recorded.
  wal::SnapshotRecord start;
  std::vector<raft::Entry> entries;  // after `start`
  // The db that the log goes on from: the member's own, or a received one that must replace it.
  DbFacts db;
  std::vector<std::string> warnings;

  uint64_t last_index() const { return start.index + entries.size(); }
};

// DataLoss, with the file and what to do, when the two cannot be started from.
absl::StatusOr<StoredLog> ReadStoredLog(const MemberOptions& options, DbFacts own_db);

// What a start finds in the files of a member that has a log, for `engramutl check`. An error about
// the data has a Fault. Like a start, it needs to lock the WAL.
absl::Status Inspect(const MemberOptions& options);

}  // namespace member
