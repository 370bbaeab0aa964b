// What a look at a host shows: its files, and the state of its member. Plain values.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "catalog/inventory.h"
#include "engine/compare.h"
#include "engine/files.h"

namespace engine {

// What a member says of itself.
struct Response {
  uint64_t cluster_id = 0;
  uint64_t member_id = 0;
  int64_t revision = 0;
  uint64_t raft_index = 0;
  bool quorum = false;           // it served a linearizable read
  std::optional<uint64_t> keys;  // counted by that read
  bool learner = false;
  uint64_t leader = 0;  // 0: it knows none
  std::string version, storage_version;
  bool corrupt = false;  // a CORRUPT alarm names it
  std::string alarm;     // "NOSPACE" or "CORRUPT", of any member: the cluster refuses writes
  Agreement agreement = Agreement::kUndisputed;  // by the responses of the others
  absl::Status hashed;                           // why it gave no hash
  std::vector<catalog::Member> members;          // a learner lists none
  std::vector<std::string> nodes;                // the names of Kubernetes' Nodes in its data
};

struct Host {
  absl::Status reached;  // the rest is empty unless this is OK
  std::string hostname;
  std::string architecture;            // "amd64", "arm64", else as `uname -m` has it
  std::vector<std::string> addresses;  // that of its default route first
  FileSet files;
  std::multimap<std::string, std::string> facts;  // that a job has asked for
  bool keeper_unit = false;                       // is enabled
  bool keeper_installed = false;                  // that unit exists

  // Of its member.
  bool has_data = false;
  bool log_unusable = false;  // by the checks of a start; only a recovery finds that out
  bool inspected = false;     // its server was found, and its open files were listed
  bool wal_open = false;      // its server is using the WAL, whatever a new start would make of it
  bool data_deleted = false;  // its server has files open that were deleted
  std::string mismatch;       // how its server or systemd contradict its definition as we read it
  bool running = false;
  bool supervised = false;  // the kubelet or the unit is active, or is being restarted
  std::string restored;     // the token of the restore that made its data
  std::string staged;       // the same of data that waits to be put in place
  uint64_t db_bytes = 0;
  uint64_t free_bytes = 0;
  std::optional<Response> response;
  std::string shut_out;  // why certificates or credentials keep this command from asking it
};

}  // namespace engine
