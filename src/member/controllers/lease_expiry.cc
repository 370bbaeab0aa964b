#include "member/controllers/lease_expiry.h"

#include <memory>
#include <utility>

#include "proto/internal.pb.h"

namespace member {
namespace {

constexpr base::Duration kExpiryInterval = std::chrono::milliseconds(500);
constexpr size_t kExpiredPerRound = 500;
constexpr size_t kCheckpointsPerRound = 1000;

}  // namespace

void LeaseExpiry::OnRole(raft::Role role) {
  if (role == raft::Role::kLeader) {
    context_.state.lessor().Promote(context_.options.election_timeout());
  } else {
    context_.state.lessor().Demote();
  }
}

void LeaseExpiry::Tick(base::Duration now) {
  if (!context_.status.is_leader || now < next_round_) return;
  next_round_ = now + kExpiryInterval;

  lease::Lessor& lessor = context_.state.lessor();
  for (const int64_t id : lessor.TakeExpired(kExpiredPerRound)) {
    etcdserverpb::LeaseRevokeRequest request;
    request.set_id(id);
    ProposeAsLeader(RequestKind::kLeaseRevoke, request);
  }

  etcdserverpb::LeaseCheckpointRequest request;
  for (const auto& item : lessor.TakeCheckpoints(kCheckpointsPerRound)) {
    etcdserverpb::LeaseCheckpoint* checkpoint = request.add_checkpoints();
    checkpoint->set_id(item.id);
    checkpoint->set_remaining_ttl(item.remaining_ttl_seconds);
  }
  if (request.checkpoints_size() > 0) ProposeAsLeader(RequestKind::kLeaseCheckpoint, request);
}

// A leader that stood still finds all leases expired, though they may live on with its successor.
void LeaseExpiry::ProposeAsLeader(RequestKind kind, const google::protobuf::MessageLite& request) {
  auto proposal = std::make_unique<CallbackProposal>(nullptr);
  proposal->as_leader = true;
  proposal->identity = context_.state.auth().RootIdentity();
  context_.raft.Propose(kind, request.SerializeAsString(), std::move(proposal));
}

}  // namespace member
