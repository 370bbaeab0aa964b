// Compares a snapshot with a state that was compacted since. No digest reaches across a compaction,
// but a key that nobody has written since keeps its row. So each row of the snapshot from before
// that state must be one of that state's. A cluster that was set back, or a member with a wrong
// value, has others.
//
// The keeper saves 4 bytes for each live key in its state directory. Blocking; any thread.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "bolt/tx.h"
#include "catalog/inventory.h"
#include "events/state.h"

namespace capture {

class KnownRows {
 public:
  struct Origin {
    catalog::Timeline timeline;
    int64_t revision = 0;
    uint64_t member_id = 0;
  };

  static std::string Encode(const Origin& origin, const events::LiveRows& rows);
  // Of the newest state in a db.
  static absl::StatusOr<std::string> Encode(const Origin& origin, const bolt::ReadTx& db);
  // DataLoss for anything but the result of Encode.
  static absl::StatusOr<KnownRows> Decode(std::string_view bytes);

  const Origin& origin() const { return origin_; }
  // Whether a db that was compacted at a later revision can have had this state.
  absl::StatusOr<bool> CanPrecede(const bolt::ReadTx& db, int64_t compact_revision) const;

 private:
  Origin origin_;
  std::vector<uint32_t> hashes_;  // sorted
};

}  // namespace capture
