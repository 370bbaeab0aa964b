// What a restore reads and changes in the db file that it built, beside the keys. Blocking; any
// thread, one for each file.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "bolt/tx.h"
#include "cluster/membership.h"

namespace restore {

struct DbFacts {
  // The cluster when the snapshot was taken. etcd 3.4 records no name of a member added later.
  std::vector<cluster::Member> members;
  int64_t last_row_revision = 0;  // below the db's revision where deletions were compacted away
  uint64_t applied_index = 0;     // of the last raft entry; 0: it records none
  bool auth_enabled = false;
  // SHA-256, in hex, of users, roles and lease ids: the revision does not determine them.
  std::string unversioned_digest;
};
absl::StatusOr<DbFacts> ReadDbFacts(base::Files& files, base::Clock& clock,
                                    const std::string& path);

// For a private copy that a drill or a sandbox serves: turns authentication off and gives every
// lease ten years, so that its keys stay.
absl::Status PrepareForInspection(bolt::WriteTx& tx);

}  // namespace restore
