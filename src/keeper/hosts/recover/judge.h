// Only a server can say whether it would start on a member's files, and what the entries of a WAL
// make of a db: they hold transactions, leases and users. The keeper's libraries know no server, so
// the program lends them this. Each function works on a copy, in a data directory of this machine.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "absl/status/statusor.h"

namespace recover {

enum class Verdict {
  kIntact,
  kDbUnusable,  // with an intact log, a member may yet repair its db and lose nothing
  kLogUnusable,
};

struct LogEnd {
  uint64_t cluster_id = 0;
  // Of two logs of one cluster, the one with the greater pair has all that both were acknowledged.
  uint64_t term = 0;
  uint64_t index = 0;
  bool changes_members = false;  // an entry does that the db did not have yet
};

struct Judge {
  // An error says nothing about the data.
  std::function<absl::StatusOr<Verdict>(const std::string& data_dir)> inspect;
  // Brings the db to the end of the WAL: a server acknowledges a write once the WAL has it, and
  // commits its db later. The entries behind the recorded commit index are applied too, as
  // --force-new-cluster does: that index is recorded late. Changes of members are not, since a
  // restore replaces them. After an error the db is worth nothing.
  std::function<absl::StatusOr<LogEnd>(const std::string& data_dir)> apply_whole_log;
};

}  // namespace recover
