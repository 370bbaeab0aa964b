#include "capture/pace.h"

#include <algorithm>
#include <utility>

namespace capture {
namespace {

// Fewer entries a second than this: leases of a few nodes, nobody who waits for puts in a row.
constexpr double kBusyEntriesPerSecond = 20;
// What each rate costs the 99th percentile of puts: docs/internals/performance.md.
constexpr uint64_t kYieldingBytesPerSecond = uint64_t{1280} << 10;

constexpr base::Duration kFirstLookAfter = std::chrono::milliseconds(250);
// In so long a busy member takes an entry.
constexpr base::Duration kIdleAfter = std::chrono::milliseconds(50);
constexpr base::Duration kLookEvery = std::chrono::seconds(1);
// Nothing is read while a look waits.
constexpr base::Duration kLookEveryWhileItWaits = std::chrono::seconds(10);
// Time that went by unused is made up for by no more than this: bursts are what a pace is against.
constexpr base::Duration kBehindMax = std::chrono::milliseconds(50);

}  // namespace

uint64_t YieldingRate(double entries_per_second, int64_t db_bytes, base::Duration open_max) {
  if (entries_per_second < kBusyEntriesPerSecond) return 0;
  const double seconds = std::chrono::duration<double>(open_max).count();
  const double bytes = static_cast<double>(std::max(int64_t{0}, db_bytes));
  return std::max(kYieldingBytesPerSecond, static_cast<uint64_t>(bytes / seconds));
}

Pace::Pace(base::Clock& clock, Wait wait, Look look, std::optional<uint64_t> fixed,
           base::Duration open_max, bool hurries)
    : clock_(clock),
      wait_(std::move(wait)),
      look_(std::move(look)),
      fixed_(fixed),
      open_max_(open_max),
      rate_(fixed.value_or(0)) {
  if (!fixed_.has_value()) {
    LookAgain();
    bool idle = false;
    if (hurries) {
      wait_(kIdleAfter);
      const absl::StatusOr<MemberLoad> load = look_();
      idle = load.ok() && load_.has_value() && load->raft_index == load_->raft_index;
    }
    if (!idle) {
      wait_(hurries ? kFirstLookAfter - kIdleAfter : kFirstLookAfter);
      LookAgain();
    }
  }
  next_ = clock_.Monotonic();
  next_look_ = next_ + kLookEvery;
}

void Pace::LookAgain() {
  const absl::StatusOr<MemberLoad> load = look_();
  const base::Duration now = clock_.Monotonic();
  member_waits_ = absl::IsDeadlineExceeded(load.status());
  next_look_ = now + (member_waits_ ? kLookEveryWhileItWaits : kLookEvery);
  if (!load.ok() || fixed_.has_value()) return;
  // A member that was restored or exchanged begins anew.
  if (load_.has_value() && load->raft_index >= load_->raft_index && now > load_at_) {
    const double seconds = std::chrono::duration<double>(now - load_at_).count();
    rate_ = YieldingRate(static_cast<double>(load->raft_index - load_->raft_index) / seconds,
                         load->db_bytes, open_max_);
  }
  load_ = *load;
  load_at_ = now;
}

void Pace::At(uint64_t received_bytes, bool urgent) {
  const uint64_t came = received_bytes - std::exchange(received_bytes_, received_bytes);
  if (urgent || fixed_ == 0U) return;
  if (clock_.Monotonic() >= next_look_) LookAgain();
  if (bytes_per_second() == 0) return;
  const base::Duration now = clock_.Monotonic();
  next_ = std::max(next_, now - kBehindMax) +
          base::Duration(
              static_cast<int64_t>(static_cast<double>(came) * 1e9 / static_cast<double>(rate_)));
  if (next_ > now) wait_(next_ - now);
}

}  // namespace capture
