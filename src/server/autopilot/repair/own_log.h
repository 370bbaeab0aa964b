// The WAL of a stopped member, locked, and the steps that put another db beside it. One thread.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "cluster/membership.h"
#include "member/bootstrap.h"
#include "wal/log.h"

namespace repair {

// A db file, synced, in the member's snap directory.
struct Replacement {
  std::string path;
  uint64_t index = 0;
  uint64_t term = 0;
  cluster::Membership::View membership;
};

// Where the next db that is replaced will be kept: the first free one of three names, else the
// last.
std::string ReplacedDbPath(base::Files& files, const member::DataPaths& paths);

class OwnLog {
 public:
  // Fails if the WAL is missing, damaged or in use.
  static absl::StatusOr<OwnLog> Open(base::Files& files, const member::DataPaths& paths);

  const wal::Metadata& identity() const { return log_->metadata(); }
  uint64_t start_index() const { return start_index_; }
  uint64_t commit_index() const { return std::max(state_.commit, start_index_); }
  uint64_t last_index() const { return start_index_ + terms_.size() - 1; }
  // Every peer URL that the log or its snapshot names.
  const std::set<std::string>& peer_urls() const { return peer_urls_; }

  // Keeps the vote and every entry that may have been committed. After a crash at any step the
  // member has the old db, none, or the new one. Requires db.index >= start_index(); closes the
  // log.
  absl::Status Install(const Replacement& db);

 private:
  OwnLog(base::Files& files, member::DataPaths paths) : files_(&files), paths_(std::move(paths)) {}
  absl::Status RecordAsSnapshot(const Replacement& db);

  base::Files* files_;
  member::DataPaths paths_;
  std::unique_ptr<wal::Log> log_;
  wal::HardState state_;
  uint64_t start_index_ = 0;
  std::vector<uint64_t> terms_;  // of the entries from start_index_ on
  std::set<std::string> peer_urls_;
};

}  // namespace repair
