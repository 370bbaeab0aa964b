// What a db file says about the cluster that it belongs to. Blocking; any thread.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace bolt {
class ReadTx;
class WriteTx;
}  // namespace bolt

namespace snapshot {

struct Origin {
  size_t voters = 0;         // members that are not learners
  int64_t salvaged_at = 0;   // the first revision after the last salvage that lost data; 0: none
  std::string restore_mark;  // as WriteRestoreMark left it; empty: there is none
};
absl::StatusOr<Origin> ReadOrigin(const bolt::ReadTx& tx);

// Leaves a text in the meta bucket, in place of an earlier one. Servers keep and ignore it, so
// every snapshot of the restored cluster has it; it is no part of HashKV.
absl::Status WriteRestoreMark(bolt::WriteTx& tx, std::string_view mark);

}  // namespace snapshot
