// How fast a snapshot is read. To send one costs a member: its puts take the longer, the faster it
// goes. A snapshot that stays open costs it too: no page that is freed meanwhile is used again, and
// the db grows; and an etcd that defragments, or maps its grown file anew, serves nobody until the
// snapshot has ended. One thread for each Pace.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "absl/status/statusor.h"
#include "base/clock.h"

namespace capture {

// What Status says of a member, as far as a pace follows it.
struct MemberLoad {
  uint64_t raft_index = 0;
  int64_t db_bytes = 0;
};

// Bytes a second for a member that takes `entries_per_second` of raft and has a db of `db_bytes`;
// 0: as fast as it comes. Where nobody writes, nobody is held up. Else it is as slow as lets puts
// be, but not so slow that the snapshot stays open for longer than `open_max`.
uint64_t YieldingRate(double entries_per_second, int64_t db_bytes, base::Duration open_max);

class Pace {
 public:
  using Wait = std::function<void(base::Duration)>;
  using Look = std::function<absl::StatusOr<MemberLoad>()>;

  // With `fixed`, that rate; 0: as fast as it comes. Without, it yields to those who write: looks
  // at once and a moment later. Then it looks each second. A member that leaves a look waiting
  // (DeadlineExceeded) may itself wait for this snapshot: no limit holds until it answers again.
  // After another error the rate stays what it was, at first as fast as it comes. With
  // `hurries`, that first moment is shorter for a member that takes no entry at all.
  Pace(base::Clock& clock, Wait wait, Look look, std::optional<uint64_t> fixed,
       base::Duration open_max, bool hurries = false);

  // Called when so many bytes have come, all together; waits for what is due. For those that
  // came while it is `urgent` nothing is, now or later.
  void At(uint64_t received_bytes, bool urgent = false);
  // In force now; 0: as fast as it comes.
  uint64_t bytes_per_second() const { return member_waits_ ? 0 : rate_; }

 private:
  void LookAgain();

  base::Clock& clock_;
  const Wait wait_;
  const Look look_;
  const std::optional<uint64_t> fixed_;
  const base::Duration open_max_;
  uint64_t rate_;
  bool member_waits_ = false;
  std::optional<MemberLoad> load_;  // at the last look that had an answer
  base::Duration load_at_{0};
  base::Duration next_look_{0};
  uint64_t received_bytes_ = 0;
  base::Duration next_{0};  // when the next bytes are due
};

}  // namespace capture
