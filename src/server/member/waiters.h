// The calls that wait for the apply loop: proposals by request id, and reads by log index. The raft
// loop adds them and ends those that are overdue; the apply loop completes the others. They share
// this table because passing results back through the raft loop would cost each write a wake-up.
// Thread-safe; calls nobody under its lock.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/functional/any_invocable.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "member/proposal.h"

namespace member {

using StatusCallback = absl::AnyInvocable<void(const absl::Status&)>;

enum class ReadKind : uint8_t {
  kOnAnyMember,
  // Fails as soon as this member ceases to lead. A lease renewal must then get to the next leader,
  // however long this member takes to apply.
  kAsLeader,
  // The same, for a request that a voter has forwarded because it follows this member. Where the
  // two are a quorum, that confirms the leader as well as a round of heartbeats. Elsewhere a round
  // of the last election timeout does: docs/decisions/0026.
  kForFollower,
};

// Told when the apply loop completes the calls of a batch, so that it can send their responses
// together. Nothing is applied between the two calls.
class ResponseSink {
 public:
  virtual void BeginBatch() = 0;
  virtual void EndBatch() = 0;

 protected:
  ~ResponseSink() = default;
};

class Waiters {
 public:
  // `applied_index` outlives this, and is raised before each call of TakeReadsUpTo.
  explicit Waiters(const std::atomic<uint64_t>& applied_index) : applied_index_(applied_index) {}

  void Add(ProposalPtr proposal);
  // Null when nobody here waits for it (any more).
  ProposalPtr Take(uint64_t request_id);
  bool Has(uint64_t request_id) const;
  // Ordered by request id.
  std::vector<ProposalPtr> TakeIf(absl::FunctionRef<bool(const Proposal&)> matches);
  size_t proposals() const;
  // Its start; Duration::max() if there is none.
  base::Duration OldestProposal() const;

  // Calls `done` at once if `index` is applied, and keeps it otherwise.
  void WhenApplied(uint64_t index, base::Duration deadline, ReadKind kind, StatusCallback done);
  std::vector<StatusCallback> TakeReadsUpTo(uint64_t index);
  std::vector<StatusCallback> TakeReadsAfter(uint64_t index);
  std::vector<StatusCallback> TakeOverdueReads(base::Duration now);
  std::vector<StatusCallback> TakeLeaderReads();

 private:
  struct Read {
    base::Duration deadline{};
    ReadKind kind = ReadKind::kOnAnyMember;
    StatusCallback done;
  };
  using Reads = std::multimap<uint64_t, Read>;

  std::vector<StatusCallback> TakeReadsLocked(Reads::iterator first, Reads::iterator last);

  const std::atomic<uint64_t>& applied_index_;
  mutable std::mutex mutex_;  // guards all below
  absl::flat_hash_map<uint64_t, ProposalPtr> proposals_;
  Reads reads_;
};

}  // namespace member
