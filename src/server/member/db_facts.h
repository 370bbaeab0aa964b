// What a start must know of a db file before it may change anything. Reads through a read-only
// handle, and only the small buckets. The starting thread.
#pragma once

#include <cstdint>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "member/options.h"

namespace member {

struct DbFacts {
  std::string path;
  uint64_t index = 0;  // of the last raft entry that it holds
  uint64_t term = 0;   // of that entry; etcd stores it since 3.5
  uint64_t txid = 0;
  uint64_t entry_mark = 0;  // see mvcc/entry_mark.h
  cluster::Membership::View membership;
  std::string storage_version;  // empty if absent
  bool has_data = false;        // keys, leases or a compaction
};

// A file that is missing, or whose creation was interrupted, holds nothing. Waits while another
// process writes the file, and calls `on_long_wait` once after 10 s. DataLoss for damage.
absl::StatusOr<DbFacts> ReadDbFacts(const MemberOptions& options, const std::string& path,
                                    absl::FunctionRef<void()> on_long_wait);

}  // namespace member
