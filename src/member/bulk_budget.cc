#include "member/bulk_budget.h"

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace member {
namespace {

// A share of the budget, in multiples of the smallest large write. There is one for each
// kCommitTimePerShare that a commit takes, so that a slow disk or link does not limit the rate.
constexpr uint64_t kBulkShareFactor = 8;
constexpr base::Duration kCommitTimePerShare = std::chrono::milliseconds(8);
constexpr int64_t kBulkSharesMax = 16;
constexpr base::Duration kCommitTimeKept = std::chrono::seconds(5);
// A write that takes longer is lost, or waits for a disk. Holding others back helps nobody then.
constexpr base::Duration kBulkFlightMax = std::chrono::seconds(1);

}  // namespace

void BulkBudget::Observe(raft::Index last, raft::Index committed, base::Duration now) {
  if (timed_index_ != 0 && committed >= timed_index_) {
    if (now - timed_since_ <= commit_time_ || now >= commit_time_until_) {
      commit_time_ = now - timed_since_;
      commit_time_until_ = now + kCommitTimeKept;
    }
    timed_index_ = 0;
  }
  // Only an entry that has just come, which no earlier call has seen.
  if (std::exchange(last_index_, last) >= last || timed_index_ != 0 || last <= committed) return;
  timed_index_ = last;
  timed_since_ = now;
}

void BulkBudget::BeginPass(const std::vector<ProposalPtr>& held, const Waiters& waiters,
                           base::Duration now) {
  const size_t ended = std::erase_if(
      in_flight_, [&](const Admitted& write) { return !waiters.Has(write.request_id); });
  if (ended > 0 && now < commit_time_until_) commit_time_until_ = now + kCommitTimeKept;
  in_flight_bytes_ = 0;
  for (const Admitted& write : in_flight_) in_flight_bytes_ += write.bytes;
  held_bytes_ = 0;
  for (const ProposalPtr& proposal : held) held_bytes_ += proposal->data.size();
  exhausted_ = false;
}

bool BulkBudget::Admit(Proposal& proposal, base::Duration now) {
  const uint64_t bytes = proposal.data.size();
  if (bytes >= options_.write_bytes_min) {
    if (HasToWait(proposal, now)) {
      exhausted_ = proposal.withheld = true;
      return false;
    }
    in_flight_.push_back({.request_id = proposal.request_id, .bytes = bytes, .at = now});
    in_flight_bytes_ += bytes;
  }
  CHECK_OP(bytes, <=, held_bytes_);
  held_bytes_ -= bytes;
  return true;
}

bool BulkBudget::HasToWait(const Proposal& proposal, base::Duration now) const {
  const auto shares = static_cast<uint64_t>(
      std::clamp<int64_t>(commit_time_ / kCommitTimePerShare, 1, kBulkSharesMax));
  if (in_flight_bytes_ < shares * kBulkShareFactor * options_.write_bytes_min) return false;
  const base::Duration time_allowed =
      std::min(proposal.deadline, proposal.started + options_.request_timeout) - proposal.started;
  return now - in_flight_.front().at < kBulkFlightMax &&
         now - proposal.started < time_allowed / 2 &&
         held_bytes_ <= options_.held_bytes_max / 4 * 3;
}

}  // namespace member
