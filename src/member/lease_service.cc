#include "member/lease_service.h"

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
  std::function<void(const cluster::Member* leader, ResultCallback<T>)> send;
  base::Duration deadline{};
  CancelFlag cancelled;
};

template <typename T>
void LeaseService::Attempt(std::unique_ptr<Request<T>> request) {
  const base::Clock& clock = *parts_.options.clock;
  if (request->cancelled != nullptr && request->cancelled->load())
    return request->reply.Take()(absl::CancelledError("context canceled"));
  if (clock.Monotonic() >= request->deadline) return request->reply.Take()(TimeoutError());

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
  if (parts_.lessor.is_primary()) return send(nullptr, std::move(on_result));
  const auto view = parts_.membership.view();
  const cluster::Member* leader = view->Find(parts_.status.leader);
  if (leader == nullptr || leader->id == parts_.id) return on_result(NoLeaderError());
  send(leader, std::move(on_result));
}

void LeaseService::Renew(int64_t id, CancelFlag cancelled, ResultCallback<int64_t> done) {
  auto request = std::make_unique<Request<int64_t>>(std::move(done));
  request->send = [this, id](const cluster::Member* leader, ResultCallback<int64_t> reply) {
    if (leader == nullptr) return RenewHere(id, /*confirmed=*/false, std::move(reply));
    parts_.peers.RenewLease(*leader, id, kLeaderAttemptTimeout, std::move(reply));
  };
  request->deadline = parts_.options.clock->Monotonic() + parts_.options.request_timeout();
  request->cancelled = std::move(cancelled);
  Attempt(std::move(request));
}

void LeaseService::TimeToLive(int64_t id, bool keys, CancelFlag cancelled,
                              ResultCallback<std::optional<LeaseTtl>> done) {
  auto request = std::make_unique<Request<std::optional<LeaseTtl>>>(std::move(done));
  request->send = [this, id, keys](const cluster::Member* leader,
                                   ResultCallback<std::optional<LeaseTtl>> reply) {
    if (leader == nullptr) return TimeToLiveHere(id, keys, /*confirmed=*/false, std::move(reply));
    parts_.peers.LeaseTimeToLive(*leader, id, keys, kLeaderAttemptTimeout, std::move(reply));
  };
  request->deadline = parts_.options.clock->Monotonic() + parts_.options.request_timeout();
  request->cancelled = std::move(cancelled);
  Attempt(std::move(request));
}

void LeaseService::RenewHere(int64_t id, bool confirmed, ResultCallback<int64_t> done) {
  const auto confirm = [&] {
    parts_.raft.Read([this, id, reply = std::move(done)](const absl::Status& read) mutable {
      if (!read.ok()) return reply(read);
      RenewHere(id, /*confirmed=*/true, std::move(reply));
    });
  };
  if (!parts_.lessor.is_primary()) return done(lease::NotPrimaryError());
  // What a leader that was replaced promises, its successor does not keep.
  if (!confirmed && stalled()) return confirm();

  const lease::Lessor::Renewal renewal = parts_.lessor.Renew(id);
  switch (renewal.outcome) {
    case lease::Lessor::RenewOutcome::kRenewed:
      if (renewal.clear_checkpoint) {
        // Its checkpoint no longer holds. Should this fail, the next renewal tries again.
        etcdserverpb::LeaseCheckpointRequest request;
        request.add_checkpoints()->set_id(id);
        parts_.raft.Propose(RequestKind::kLeaseCheckpoint, request.SerializeAsString(),
                            std::make_unique<CallbackProposal>(nullptr));
      }
      return done(renewal.ttl_seconds);
    case lease::Lessor::RenewOutcome::kNotFound:
      // A new leader may not have applied the grant yet.
      return confirmed ? done(0) : confirm();
    case lease::Lessor::RenewOutcome::kNotPrimary:
      return done(lease::NotPrimaryError());
    case lease::Lessor::RenewOutcome::kExpired:
      // The TTL is 0 only once the lease is gone: another leader may let it live. The caller
      // asks again.
      return done(NotRevokedYetError());
  }
}

void LeaseService::TimeToLiveHere(int64_t id, bool keys, bool confirmed,
                                  ResultCallback<std::optional<LeaseTtl>> done) {
  if (!parts_.lessor.is_primary()) return done(lease::NotPrimaryError());
  const std::optional<lease::LeaseInfo> info = parts_.lessor.Find(id);
  // A new leader may not have applied the grant yet; an old one may not know its successor.
  if (!confirmed && (!info.has_value() || stalled())) {
    return parts_.raft.Read(
        [this, id, keys, reply = std::move(done)](const absl::Status& read) mutable {
          if (!read.ok()) return reply(read);
          TimeToLiveHere(id, keys, /*confirmed=*/true, std::move(reply));
        });
  }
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

bool LeaseService::stalled() const {
  return IsStalled(parts_.status, parts_.options.clock->Monotonic(), parts_.options.tick);
}

}  // namespace member
