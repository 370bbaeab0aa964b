// A write on its way through the log, and what applying it gave. A Proposal is made by the API,
// owned by the member until Done() is called, and then destroyed. Done() may be called on any
// thread of the member; it must not block.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "auth/identity.h"
#include "base/clock.h"
#include "raft/types.h"

namespace member {

struct ApplyResult {
  absl::Status status;
  // header.revision of the answer.
  int64_t revision = 0;
  // The fields of the response message other than its header, encoded.
  std::string body;
};

class Proposal {
 public:
  virtual ~Proposal() = default;
  // Exactly once.
  virtual void Done(ApplyResult result) = 0;

  // --- the proposer's: it is dropped if its client gives up before it is proposed ---
  base::Duration deadline = base::Duration::max();     // monotonic
  std::shared_ptr<const std::atomic<bool>> cancelled;  // may be null
  auth::Identity identity;                             // on whose behalf

  // --- the member's ---
  raft::EntryType type = raft::EntryType::kNormal;
  raft::Term term = 0;  // in which it was handed to raft
  uint64_t request_id = 0;
  raft::Buffer data;         // of its entry; taken over when it is proposed
  base::Duration started{};  // monotonic
  // Unless 0, it was decided by the leader of this term, by its own clocks. It is dropped, and not
  // passed on, unless this member still leads in that term.
  raft::Term leader_term = 0;
  // Unless 0, it revokes a lease that had expired when this entry was applied. It is dropped if a
  // later entry revokes that lease, since the id may belong to a new one by then.
  raft::Index expired_at_index = 0;
  // Unless 0, it can no longer time out once this member's WAL has synced that entry.
  raft::Index timed_until_synced = 0;
  bool withheld = false;       // by the BulkBudget, which limits the bytes of such proposals itself
  bool behind_change = false;  // a membership change that has waited for another one
};
using ProposalPtr = std::unique_ptr<Proposal>;

// A proposal that no call waits for; `fn`, which may be null, gets its result.
class CallbackProposal final : public Proposal {
 public:
  using Fn = absl::AnyInvocable<void(ApplyResult)>;
  explicit CallbackProposal(Fn fn) : fn_(std::move(fn)) {}
  void Done(ApplyResult result) override {
    if (fn_) fn_(std::move(result));
  }

 private:
  Fn fn_;
};

}  // namespace member
