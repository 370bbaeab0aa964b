#include "member/controllers/lease_expiry.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "proto/internal.pb.h"

namespace member {
namespace {

constexpr base::Duration kExpiryInterval = std::chrono::milliseconds(500);
// No client's write waits behind more revocations than this.
constexpr size_t kExpiredPerBatch = 256;
// At most 10,000 a second, which etcd followers and watchers keep up with.
constexpr base::Duration kBatchPauseMin = std::chrono::milliseconds(25);
constexpr size_t kCheckpointsPerRound = 1000;
constexpr int kTicksOfAStall = 3;
// An expiry yields to a revocation that is under way. That one may be denied, again and again.
constexpr int64_t kExpiryYieldsSecondsMax = 60;

}  // namespace

void LeaseExpiry::OnRole(raft::Role role) {
  if (role != raft::Role::kLeader) {
    if (context_.node.lead() != raft::kNoNode) early_election_ = false;
    return context_.state.lessor().Demote();
  }
  // A read ends when the first entry of this term is applied. Should it fail, a tick notices that.
  context_.raft.Read([this](const absl::Status& read) {
    if (read.ok()) context_.raft.Post([this] { PromoteOnceApplied(); });
  });
}

// Until then the lessor may lack grants, revocations and checkpoints of earlier terms.
void LeaseExpiry::PromoteOnceApplied() {
  const raft::Term term = context_.node.term();
  if (context_.node.role() != raft::Role::kLeader || context_.status.applied_term != term) return;
  if (std::exchange(promoted_term_, term) == term) return;
  // An etcd leader that is cut off renews leases for up to two election timeouts. An ordinary
  // election has let one of them pass.
  const int timeouts = std::exchange(early_election_, false) ? 2 : 1;
  context_.state.lessor().Promote(timeouts * context_.options.election_timeout());
}

void LeaseExpiry::Tick(base::Duration now) {
  // After a stall, renewals that were sent in time still wait in the sockets.
  if (now - std::exchange(last_tick_, now) > kTicksOfAStall * context_.options.tick)
    context_.state.lessor().Postpone(context_.options.election_timeout());
  PromoteOnceApplied();
  if (now < next_round_) return;
  next_round_ = now + kExpiryInterval;
  RevokeExpired();
  WriteCheckpoints();
}

void LeaseExpiry::RevokeExpired() {
  const base::Duration begun = context_.Now();
  if (revoking_ || begun - last_tick_ > kTicksOfAStall * context_.options.tick) return;
  const raft::Index applied = context_.status.applied_index;
  const std::vector<int64_t> expired = context_.state.lessor().TakeExpired(kExpiredPerBatch);
  revoking_ = expired.size() == kExpiredPerBatch;

  // The pause is as long as the batch took, so other writes have at least half of the time.
  const auto then_next_batch = [this, begun](const ApplyResult&) {
    const base::Duration now = context_.Now();
    context_.raft.PostAt(now + std::clamp(now - begun, kBatchPauseMin, kExpiryInterval), [this] {
      revoking_ = false;
      RevokeExpired();
    });
  };
  for (const int64_t id : expired) {
    etcdserverpb::LeaseRevokeRequest request;
    request.set_id(id);
    CallbackProposal::Fn done;
    if (revoking_ && id == expired.back()) done = then_next_batch;
    const std::optional<lease::LeaseInfo> info = context_.state.lessor().Find(id);
    const bool yields = !info.has_value() || info->remaining_seconds > -kExpiryYieldsSecondsMax;
    ProposeAsLeader(RequestKind::kLeaseRevoke, request, std::move(done), yields ? applied : 0);
  }
}

void LeaseExpiry::WriteCheckpoints() {
  etcdserverpb::LeaseCheckpointRequest request;
  for (const auto& item : context_.state.lessor().TakeCheckpoints(kCheckpointsPerRound)) {
    etcdserverpb::LeaseCheckpoint* checkpoint = request.add_checkpoints();
    checkpoint->set_id(item.id);
    checkpoint->set_remaining_ttl(item.remaining_ttl_seconds);
  }
  if (request.checkpoints_size() > 0) ProposeAsLeader(RequestKind::kLeaseCheckpoint, request);
}

// A leader that stood still finds all leases expired, though they may live on with its successor.
void LeaseExpiry::ProposeAsLeader(RequestKind kind, const google::protobuf::MessageLite& request,
                                  CallbackProposal::Fn done, raft::Index expired_at_index) {
  auto proposal = std::make_unique<CallbackProposal>(std::move(done));
  proposal->leader_term = promoted_term_;
  proposal->expired_at_index = expired_at_index;
  proposal->identity = context_.state.auth().RootIdentity();
  context_.raft.Propose(kind, request.SerializeAsString(), std::move(proposal));
}

}  // namespace member
