#include "member/waiters.h"

#include <algorithm>
#include <utility>

namespace member {

void Waiters::Add(ProposalPtr proposal) {
  const std::lock_guard lock(mutex_);
  const uint64_t id = proposal->request_id;
  proposals_[id] = std::move(proposal);
}

ProposalPtr Waiters::Take(uint64_t request_id) {
  const std::lock_guard lock(mutex_);
  const auto it = proposals_.find(request_id);
  if (it == proposals_.end()) return nullptr;
  ProposalPtr proposal = std::move(it->second);
  proposals_.erase(it);
  return proposal;
}

bool Waiters::Has(uint64_t request_id) const {
  const std::lock_guard lock(mutex_);
  return proposals_.contains(request_id);
}

std::vector<ProposalPtr> Waiters::TakeIf(absl::FunctionRef<bool(const Proposal&)> matches) {
  std::vector<ProposalPtr> taken;
  const std::lock_guard lock(mutex_);
  for (auto it = proposals_.begin(); it != proposals_.end();) {
    if (matches(*it->second)) {
      taken.push_back(std::move(it->second));
      proposals_.erase(it++);
    } else {
      ++it;
    }
  }
  // The map's order differs between processes.
  std::sort(taken.begin(), taken.end(), [](const ProposalPtr& a, const ProposalPtr& b) {
    return a->request_id < b->request_id;
  });
  return taken;
}

size_t Waiters::proposals() const {
  const std::lock_guard lock(mutex_);
  return proposals_.size();
}

base::Duration Waiters::OldestProposal() const {
  base::Duration oldest = base::Duration::max();
  const std::lock_guard lock(mutex_);
  for (const auto& [id, proposal] : proposals_) oldest = std::min(oldest, proposal->started);
  return oldest;
}

void Waiters::WhenApplied(uint64_t index, base::Duration deadline, ReadKind kind,
                          StatusCallback done) {
  {
    const std::lock_guard lock(mutex_);
    if (applied_index_.load() < index) {
      reads_.emplace(index, Read{.deadline = deadline, .kind = kind, .done = std::move(done)});
      return;
    }
  }
  done(absl::OkStatus());
}

std::vector<StatusCallback> Waiters::TakeReadsUpTo(uint64_t index) {
  const std::lock_guard lock(mutex_);
  return TakeReadsLocked(reads_.begin(), reads_.upper_bound(index));
}

std::vector<StatusCallback> Waiters::TakeReadsAfter(uint64_t index) {
  const std::lock_guard lock(mutex_);
  return TakeReadsLocked(reads_.upper_bound(index), reads_.end());
}

std::vector<StatusCallback> Waiters::TakeOverdueReads(base::Duration now) {
  const std::lock_guard lock(mutex_);
  // Later reads have later deadlines, and nearly always higher indexes.
  const auto in_time = [now](const auto& read) { return read.second.deadline >= now; };
  return TakeReadsLocked(reads_.begin(), std::find_if(reads_.begin(), reads_.end(), in_time));
}

std::vector<StatusCallback> Waiters::TakeLeaderReads() {
  std::vector<StatusCallback> taken;
  const std::lock_guard lock(mutex_);
  for (auto it = reads_.begin(); it != reads_.end();) {
    if (it->second.kind == ReadKind::kAsLeader) {
      taken.push_back(std::move(it->second.done));
      it = reads_.erase(it);
    } else {
      ++it;
    }
  }
  return taken;
}

std::vector<StatusCallback> Waiters::TakeReadsLocked(Reads::iterator first, Reads::iterator last) {
  std::vector<StatusCallback> taken;
  for (auto it = first; it != last; ++it) taken.push_back(std::move(it->second.done));
  reads_.erase(first, last);
  return taken;
}

}  // namespace member
