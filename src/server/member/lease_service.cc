#include "member/lease_service.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "member/errors.h"
#include "member/pending_reply.h"
#include "proto/internal.pb.h"

namespace member {
namespace {

constexpr base::Duration kLeaderAttemptTimeout = std::chrono::seconds(2);
constexpr base::Duration kLeaderRetryPause = std::chrono::milliseconds(50);

absl::Status NotRevokedYetError() {
  return absl::UnavailableError("the lease has expired and is not revoked yet");
}

}  // namespace

template <typename T>
struct LeaseService::Request {
  explicit Request(ResultCallback<T> done) : reply(std::move(done)) {}

  PendingReply<ResultCallback<T>> reply;
  // Sends the request to `leader`, or serves it here if that is null.
  std::function<void(const cluster::Member* leader, base::Duration timeout, ResultCallback<T>)>
      send;
  base::Duration deadline{};
  CancelFlag cancelled;
};

template <typename T>
void LeaseService::Attempt(std::unique_ptr<Request<T>> request) {
  const base::Clock& clock = *parts_.options.clock;
  if (request->cancelled != nullptr && request->cancelled->load())
    return request->reply.Take()(absl::CancelledError("context canceled"));
  const base::Duration timeout =
      std::min(request->deadline - clock.Monotonic(), kLeaderAttemptTimeout);
  if (timeout <= base::Duration{}) return request->reply.Take()(TimeoutError());

  const auto send = request->send;
  // Any failure may pass: the leader changes, or an expired lease is being revoked.
  auto on_result = [this, &clock, pending = std::move(request)](absl::StatusOr<T> result) mutable {
    if (result.ok() || result.status() == StoppedError())
      return pending->reply.Take()(std::move(result));
    // As in etcd, it waits however many expired leases are ahead of its own.
    if (result.status() == NotRevokedYetError())
      pending->deadline = clock.Monotonic() + parts_.options.request_timeout();
    parts_.retries.PostAt(
        clock.Monotonic() + kLeaderRetryPause,
        [this, again = std::move(pending)]() mutable { Attempt(std::move(again)); });
  };
  if (parts_.lessor.is_primary()) return send(nullptr, timeout, std::move(on_result));
  const auto view = parts_.membership.view();
  const cluster::Member* leader = view->Find(parts_.status.leader);
  if (leader == nullptr || leader->id == parts_.id) return on_result(NoLeaderError());
  send(leader, timeout, std::move(on_result));
}

void LeaseService::Renew(int64_t id, CancelFlag cancelled, ResultCallback<int64_t> done) {
  auto request = std::make_unique<Request<int64_t>>(std::move(done));
  request->send = [this, id](const cluster::Member* leader, base::Duration timeout,
                             ResultCallback<int64_t> reply) {
    if (leader == nullptr) return RenewHere(id, std::move(reply));
    parts_.peers.RenewLease(*leader, id, timeout, std::move(reply));
  };
  request->deadline = parts_.options.clock->Monotonic() + parts_.options.request_timeout();
  request->cancelled = std::move(cancelled);
  Attempt(std::move(request));
}

void LeaseService::TimeToLive(int64_t id, bool keys, CancelFlag cancelled,
                              ResultCallback<std::optional<LeaseTtl>> done) {
  auto request = std::make_unique<Request<std::optional<LeaseTtl>>>(std::move(done));
  request->send = [this, id, keys](const cluster::Member* leader, base::Duration timeout,
                                   ResultCallback<std::optional<LeaseTtl>> reply) {
    if (leader == nullptr) return TimeToLiveHere(id, keys, std::move(reply));
    parts_.peers.LeaseTimeToLive(*leader, id, keys, timeout, std::move(reply));
  };
  request->deadline = parts_.options.clock->Monotonic() + parts_.options.request_timeout();
  request->cancelled = std::move(cancelled);
  Attempt(std::move(request));
}

// The only voter need not wait for a long entry: what it has not applied, nobody was told of.
void LeaseService::Confirm(StatusCallback done) {
  if (parts_.status.read_now) return done(absl::OkStatus());
  parts_.raft.ReadAsLeader(std::move(done));
}

void LeaseService::RenewHere(int64_t id, ResultCallback<int64_t> done) {
  if (!parts_.lessor.is_primary()) return done(lease::NotPrimaryError());
  // The TTL is 0 only once the lease is gone: another leader may let it live. The caller retries.
  if (!parts_.lessor.Hold(id)) return done(NotRevokedYetError());
  auto release = [this, id, reply = std::move(done)](absl::StatusOr<int64_t> ttl) mutable {
    parts_.lessor.Release(id);
    reply(std::move(ttl));
  };
  Confirm([this, id, reply = std::move(release)](const absl::Status& read) mutable {
    if (!read.ok()) return reply(read);
    RenewHeld(id, /*cleared=*/false, std::move(reply));
  });
}

void LeaseService::RenewHeld(int64_t id, bool cleared, ResultCallback<int64_t> done) {
  const lease::Lessor::Renewal renewal = parts_.lessor.Renew(id, cleared);
  switch (renewal.outcome) {
    case lease::Lessor::RenewOutcome::kRenewed:
      if (renewal.clear_checkpoint) return ClearCheckpoint(id, std::move(done));
      return done(renewal.ttl_seconds);
    case lease::Lessor::RenewOutcome::kNotFound:
      return done(0);
    case lease::Lessor::RenewOutcome::kNotPrimary:
      return done(lease::NotPrimaryError());
    case lease::Lessor::RenewOutcome::kExpired:
      return done(NotRevokedYetError());
  }
}

void LeaseService::ClearCheckpoint(int64_t id, ResultCallback<int64_t> done) {
  ProposalPtr proposal = std::make_unique<CallbackProposal>(
      [this, id, reply = std::move(done)](const ApplyResult& result) mutable {
        if (!result.status.ok()) return reply(result.status);
        RenewHeld(id, /*cleared=*/true, std::move(reply));
      });
  proposal->leader_term = parts_.status.term;
  // From the raft loop, so that it follows a checkpoint which that loop is just proposing.
  parts_.raft.Post([this, id, reply = PendingReply<ProposalPtr>(std::move(proposal))]() mutable {
    etcdserverpb::LeaseCheckpointRequest request;
    request.add_checkpoints()->set_id(id);
    parts_.raft.Propose(RequestKind::kLeaseCheckpoint, request.SerializeAsString(), reply.Take());
  });
}

void LeaseService::TimeToLiveHere(int64_t id, bool keys,
                                  ResultCallback<std::optional<LeaseTtl>> done) {
  if (!parts_.lessor.is_primary()) return done(lease::NotPrimaryError());
  Confirm([this, id, keys, reply = std::move(done)](const absl::Status& read) mutable {
    if (!read.ok()) return reply(read);
    ReadTimeToLive(id, keys, std::move(reply));
  });
}

void LeaseService::ReadTimeToLive(int64_t id, bool keys,
                                  ResultCallback<std::optional<LeaseTtl>> done) {
  if (!parts_.lessor.is_primary()) return done(lease::NotPrimaryError());
  const std::optional<lease::LeaseInfo> info = parts_.lessor.Find(id);
  if (!info.has_value()) return done(std::optional<LeaseTtl>());

  LeaseTtl ttl{.remaining_seconds = info->remaining_seconds,
               .granted_seconds = info->granted_ttl_seconds};
  if (!keys) return done(std::optional(std::move(ttl)));

  // A lease may have very many keys, and this may be the raft loop.
  using Reply = PendingReply<ResultCallback<std::optional<LeaseTtl>>>;
  parts_.retries.Post([this, id, found = std::move(ttl), reply = Reply(std::move(done))]() mutable {
    auto attached = parts_.lessor.Keys(id);
    if (!attached.ok()) return reply.Take()(std::optional<LeaseTtl>());  // revoked meanwhile
    found.keys = *std::move(attached);
    reply.Take()(std::optional(std::move(found)));
  });
}

}  // namespace member
