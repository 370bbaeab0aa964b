// From a data directory (or none) to everything a member runs on: the open db file, the WAL with
// what it recovered, identity and membership. A start judges before it changes: a refusal leaves
// every file as it was. On the starting thread. Source: reference on-disk.md 3.5, 4.4, 7.1, 7.2.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "member/options.h"
#include "member/stored_log.h"
#include "member/stored_membership.h"
#include "mvcc/backend.h"
#include "peer/transport.h"
#include "raft/types.h"
#include "wal/log.h"

namespace member {

struct Bootstrapped {
  DataPaths paths;
  uint64_t member_id = 0;
  uint64_t cluster_id = 0;
  bool is_new = false;
  bool is_founding = false;  // its log holds no more than a new founder's
  std::unique_ptr<mvcc::Backend> backend;
  std::unique_ptr<wal::Log> log;
  cluster::Membership::View membership;
  raft::HardState hard_state;
  raft::ConfState conf_state;
  uint64_t start_index = 0;  // of the snapshot the log goes on from
  uint64_t start_term = 0;
  std::vector<raft::Entry> entries;  // after start_index
  // For a new cluster: the members whose addition opens the log, by id.
  std::vector<cluster::Member> bootstrap_members;
  // For a member that joins: the others, as they say; its own membership comes with the log.
  std::vector<cluster::Member> remote_members;
  // What a log line should say.
  std::vector<std::string> notes;
  // What FinishBootstrap has to do.
  std::optional<wal::TornTail> torn_tail;
  std::optional<std::vector<raft::Entry>> forced;  // of --force-new-cluster; among `entries` too
};

// `backend_options` carries the callbacks; paths and seams are filled in here. A first start in a
// cluster of several asks the others over `transport`.
absl::StatusOr<Bootstrapped> Bootstrap(const MemberOptions& options,
                                       mvcc::BackendOptions backend_options,
                                       peer::Transport& transport);

// Makes `log`, which is `b`'s, ready for appending. Call it once the db's contents are loaded, so
// that nothing can refuse the start any more.
absl::Status FinishBootstrap(const MemberOptions& options, const Bootstrapped& b, wal::Log& log);

}  // namespace member
