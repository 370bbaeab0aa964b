#include "member/bulk_budget.h"

#include <algorithm>

#include "base/check.h"

namespace member {
namespace {

// A share of the budget, in multiples of the smallest large write. There is one for each
// kCommitTimePerShare that a commit takes, so that a slow disk or link does not limit the rate.
// If the other members' shares took longer than that to commit, they would raise each other.
constexpr uint64_t kBulkShareFactor = 8;
constexpr base::Duration kCommitTimePerShare = std::chrono::milliseconds(20);
constexpr int64_t kBulkSharesMax = 16;
constexpr base::Duration kCommitTimeKept = std::chrono::seconds(5);
// A write crosses the link to the leader, the one back, and a disk. If these are slow, each needs a
// write of its own to stay busy.
constexpr base::Duration kSlowStage = std::chrono::milliseconds(100);
constexpr int64_t kWriteStages = 3;
// A write that takes longer is lost, or waits for a disk. Holding others back helps nobody then.
constexpr base::Duration kBulkFlightMax = std::chrono::seconds(1);

}  // namespace

// The round that commits a write comes here before the write is applied, but the next may be late.
void BulkBudget::Observe(const Waiters& waiters, base::Duration now) {
  if (timed_.request_id == 0) return;
  if (waiters.Has(timed_.request_id)) {
    timed_for_ = now - timed_.at;
    return;
  }
  timed_ = {};
  if (timed_for_ > commit_time_ && now < commit_time_until_) return;
  commit_time_ = timed_for_;
  commit_time_until_ = now + kCommitTimeKept;
}

void BulkBudget::BeginPass(const std::vector<ProposalPtr>& held, const Waiters& waiters,
                           base::Duration now) {
  if (exhausted_ && !waiters.Has(in_flight_.front().request_id))
    last_flight_ = now - in_flight_.front().at;
  std::erase_if(in_flight_, [&](const Admitted& write) { return !waiters.Has(write.request_id); });
  if (exhausted_ && now < commit_time_until_) commit_time_until_ = now + kCommitTimeKept;
  if (!exhausted_ && in_flight_.empty()) last_flight_ = {};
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
  if (timed_.request_id == 0) {
    timed_ = {.request_id = proposal.request_id, .at = now};
    timed_for_ = {};
  }
  CHECK_OP(bytes, <=, held_bytes_);
  held_bytes_ -= bytes;
  return true;
}

bool BulkBudget::HasToWait(const Proposal& proposal, base::Duration now) const {
  const auto shares = static_cast<uint64_t>(
      std::clamp<int64_t>(commit_time_ / kCommitTimePerShare, 1, kBulkSharesMax));
  const auto stages = static_cast<uint64_t>(std::min(1 + last_flight_ / kSlowStage, kWriteStages));
  if (in_flight_.size() < stages ||
      in_flight_bytes_ < std::max(shares, stages) * kBulkShareFactor * options_.write_bytes_min)
    return false;
  const base::Duration end =
      std::min(proposal.deadline, proposal.started + options_.request_timeout);
  return now - in_flight_.front().at < kBulkFlightMax &&
         end - now > std::max((end - proposal.started) / 2, 3 * commit_time_) &&
         held_bytes_ <= options_.held_bytes_max / 4 * 3;
}

}  // namespace member
