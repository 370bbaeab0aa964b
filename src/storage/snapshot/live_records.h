// A db holds every change since its compaction, in the order of revisions. Whether a record is the
// value of its key shows only once the later ones are read:
//
//   2 put a   3 put b   4 put a   5 delete b      live at 5: only 4; at 3: 2 and 3
//
// So one pass reads the keys alone, and the caller's pass then reads values in the order of the
// file, which may be larger than memory. Blocking; any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "bolt/tx.h"
#include "mvcc/key_value.h"
#include "snapshot/records.h"

namespace snapshot {

inline constexpr int64_t kNewestRevision = std::numeric_limits<int64_t>::max();

// As in etcd, the empty record of a revision bump is the live record of the empty key.
class LiveRecords {
 public:
  // Errors: ForEachRecord's.
  static absl::StatusOr<LiveRecords> At(const bolt::ReadTx& tx, int64_t revision);

  // `record` is of the same view.
  bool Has(const KeyRecord& record) const { return by_position_[record.position]; }
  size_t size() const { return size_; }

 private:
  std::vector<bool> by_position_;
  size_t size_ = 0;
};

// Visits the keys that a client would see at `revision`, in the order of their last changes.
absl::Status ForEachLiveKey(const bolt::ReadTx& tx, int64_t revision,
                            absl::FunctionRef<void(const mvcc::KeyValue&)> visit);

}  // namespace snapshot
