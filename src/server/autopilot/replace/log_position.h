// A small file beside the cluster record, which tells how far a member's log has come. So a start
// can recognise an older copy of that log (docs/decisions/0206). The file functions block.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "base/files.h"
#include "member/options.h"

namespace replace {

struct LogPosition {
  uint64_t log_id = 0;  // random; `member/` has it too, so its copies do, and a restore does not
  uint64_t index = 0;   // of a committed write that the log has synced
  friend bool operator==(const LogPosition&, const LogPosition&) = default;
};

// Of the same length for all.
std::string EncodeLogPosition(const LogPosition& position);
// Empty for anything that EncodeLogPosition does not produce.
std::optional<LogPosition> DecodeLogPosition(std::string_view text);

// Requires options.cluster_record.
std::string LogPositionPath(const member::MemberOptions& options);

// An error if the log ends before its recorded position: a lost log, or FailedPrecondition for the
// only voter, which nobody can replace. Waits for the lock of the db file, and changes no file.
absl::Status CheckNoOlderCopy(const member::MemberOptions& options);

// One thread at a time.
class LogPositionFile {
 public:
  // `options` has a cluster record, and outlives this.
  explicit LogPositionFile(const member::MemberOptions& options) : options_(options) {}

  // Of a member that has caught up. It syncs nothing after the first call, since a position that
  // is behind refuses no log.
  absl::Status Update(uint64_t last_write_index, uint64_t synced_index);
  // Whether the last Update has succeeded.
  bool is_open() const { return file_ != nullptr; }

 private:
  const member::MemberOptions& options_;
  std::optional<LogPosition> position_;
  std::unique_ptr<base::File> file_;  // null unless it has that position
};

}  // namespace replace
