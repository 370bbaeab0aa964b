#include "member/lease_service.h"

#include <algorithm>
#include <atomic>
#include <memory>
#include <utility>

#include "member/errors.h"
#include "member/pending_reply.h"
#include "proto/internal.pb.h"

namespace member {
namespace {

// Each takes a connection to the leader. etcd renews one lease for each request, and does not serve
// pipelined ones, so only more connections make up for the distance.
constexpr size_t kTtlQueriesInFlightMax = 120;
constexpr size_t kSingleRenewalsInFlightMax = 2000;

base::Duration LeaderAttemptTimeout(const MemberOptions& options) {
  return std::max<base::Duration>(std::chrono::seconds(2), 2 * options.election_timeout());
}

LeaseQueue::Results ResultsOf(const Renewals& renewals) {
  LeaseQueue::Results results{.takes_batches = renewals.takes_batches};
  for (const absl::StatusOr<int64_t>& ttl : renewals.ttls) {
    if (!ttl.ok()) {
      results.leases.emplace_back(ttl.status());
    } else {
      results.leases.emplace_back(*ttl == 0 ? LeaseQueue::Lease()
                                            : LeaseTtl{.granted_seconds = *ttl});
    }
  }
  return results;
}

}  // namespace

LeaseService::LeaseService(const Parts& parts)
    : parts_(parts),
      renewals_({.options = parts.options,
                 .executor = parts.retries,
                 .batch_max = kRenewalBatchMax,
                 .singles_max = kSingleRenewalsInFlightMax,
                 .leader = [this] { return CurrentLeader(); },
                 .send = [this](uint64_t to, const auto& queries,
                                auto done) { SendRenewals(to, queries, std::move(done)); }}),
      ttl_queries_(
          {.options = parts.options,
           .executor = parts.retries,
           .singles_max = kTtlQueriesInFlightMax,
           .leader = [this] { return CurrentLeader(); },
           .send = [this](uint64_t to, const auto& queries,
                          auto done) { SendTimeToLive(to, queries.front(), std::move(done)); }}) {}

void LeaseService::Renew(int64_t id, CancelFlag cancelled, ResultCallback<int64_t> done) {
  // Any failure may pass: the leader changes, or an expired lease is being revoked.
  RenewHere(id, [this, id, deadline = Deadline(), flag = std::move(cancelled),
                 reply = std::move(done)](const absl::StatusOr<int64_t>& ttl) mutable {
    if (ttl.ok() || ttl.status() == StoppedError()) return reply(ttl);
    renewals_.Add({.id = id}, deadline, std::move(flag),
                  [to = std::move(reply)](const absl::StatusOr<LeaseQueue::Lease>& lease) mutable {
                    if (!lease.ok()) return to(lease.status());
                    to(lease->has_value() ? (*lease)->granted_seconds : 0);
                  });
  });
}

void LeaseService::TimeToLive(int64_t id, bool keys, CancelFlag cancelled,
                              ResultCallback<std::optional<LeaseTtl>> done) {
  TimeToLiveHere(id, keys,
                 [this, id, keys, deadline = Deadline(), flag = std::move(cancelled),
                  reply = std::move(done)](absl::StatusOr<LeaseQueue::Lease> lease) mutable {
                   if (lease.ok() || lease.status() == StoppedError())
                     return reply(std::move(lease));
                   ttl_queries_.Add({.id = id, .keys = keys}, deadline, std::move(flag),
                                    std::move(reply));
                 });
}

base::Duration LeaseService::OldestCall() const {
  return std::min(renewals_.oldest_request(), ttl_queries_.oldest_request());
}

void LeaseService::FailAll() {
  renewals_.FailAll();
  ttl_queries_.FailAll();
}

base::Duration LeaseService::Deadline() const {
  return parts_.options.clock->Monotonic() + parts_.options.request_timeout();
}

LeaseQueue::Leader LeaseService::CurrentLeader() const {
  const uint64_t leader = parts_.status.leader;
  if (leader == parts_.id && !parts_.lessor.is_primary()) return {};
  return {.id = leader, .term = parts_.status.term};
}

void LeaseService::SendRenewals(uint64_t leader, const std::vector<LeaseQueue::Query>& queries,
                                ResultCallback<LeaseQueue::Results> done) {
  std::vector<int64_t> ids;
  ids.reserve(queries.size());
  for (const LeaseQueue::Query& query : queries) ids.push_back(query.id);
  if (leader == parts_.id) {
    return RenewAllHere(std::move(ids), [reply = std::move(done)](auto ttls) mutable {
      if (!ttls.ok()) return reply(ttls.status());
      reply(ResultsOf({.ttls = *std::move(ttls), .takes_batches = true}));
    });
  }

  const auto view = parts_.membership.view();
  const cluster::Member* const to = view->Find(leader);
  if (to == nullptr) return done(NoLeaderError());
  parts_.peers.RenewLeases(
      *to, ids, LeaderAttemptTimeout(parts_.options),
      [reply = std::move(done)](const absl::StatusOr<Renewals>& renewals) mutable {
        if (!renewals.ok()) return reply(renewals.status());
        reply(ResultsOf(*renewals));
      });
}

void LeaseService::SendTimeToLive(uint64_t leader, LeaseQueue::Query query,
                                  ResultCallback<LeaseQueue::Results> done) {
  auto on_result = [reply = std::move(done)](absl::StatusOr<LeaseQueue::Lease> lease) mutable {
    LeaseQueue::Results results;
    results.leases.push_back(std::move(lease));
    reply(std::move(results));
  };
  if (leader == parts_.id) return TimeToLiveHere(query.id, query.keys, std::move(on_result));

  const auto view = parts_.membership.view();
  const cluster::Member* const to = view->Find(leader);
  if (to == nullptr) return on_result(NoLeaderError());
  parts_.peers.LeaseTimeToLive(*to, query.id, query.keys, LeaderAttemptTimeout(parts_.options),
                               std::move(on_result));
}

// The only voter need not wait for a long entry: what it has not applied, nobody was told of.
void LeaseService::Confirm(ReadKind kind, StatusCallback done) {
  if (parts_.status.read_now) return done(absl::OkStatus());
  parts_.raft.ReadAsLeader(std::move(done), kind);
}

void LeaseService::RenewHere(int64_t id, ResultCallback<int64_t> done, ReadKind kind) {
  if (!parts_.lessor.is_primary()) return done(lease::NotPrimaryError());
  // The TTL is 0 only once the lease is gone: another leader may let it live. The caller retries.
  if (!parts_.lessor.Hold(id)) return done(NotRevokedYetError());
  auto release = [this, id, reply = std::move(done)](absl::StatusOr<int64_t> ttl) mutable {
    parts_.lessor.Release(id);
    reply(std::move(ttl));
  };
  Confirm(kind, [this, id, reply = std::move(release)](const absl::Status& read) mutable {
    if (!read.ok()) return reply(read);
    RenewHeld(id, /*cleared=*/false, std::move(reply));
  });
}

void LeaseService::RenewAllHere(std::vector<int64_t> ids,
                                ResultCallback<std::vector<absl::StatusOr<int64_t>>> done) {
  if (!parts_.lessor.is_primary()) return done(lease::NotPrimaryError());
  struct Batch {
    std::vector<absl::StatusOr<int64_t>> ttls;
    std::atomic<size_t> open = 1;  // the held leases, and the loop over them
    ResultCallback<std::vector<absl::StatusOr<int64_t>>> reply;

    void EndOne() {
      if (--open == 0) reply(std::move(ttls));
    }
  };
  const auto batch = std::make_shared<Batch>();
  batch->ttls.assign(ids.size(), NotRevokedYetError());
  batch->reply = std::move(done);
  std::vector<size_t> held;
  for (size_t i = 0; i < ids.size(); ++i) {
    if (parts_.lessor.Hold(ids[i])) held.push_back(i);
  }
  if (held.empty()) return batch->EndOne();
  batch->open += held.size();

  Confirm(ReadKind::kAsLeader, [this, batch, all = std::move(ids),
                                places = std::move(held)](const absl::Status& read) {
    for (const size_t place : places) {
      const auto release = [this, batch, place, id = all[place]](absl::StatusOr<int64_t> ttl) {
        parts_.lessor.Release(id);
        batch->ttls[place] = std::move(ttl);
        batch->EndOne();
      };
      if (read.ok()) {
        RenewHeld(all[place], /*cleared=*/false, release);
      } else {
        release(read);
      }
    }
    batch->EndOne();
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
  Confirm(ReadKind::kAsLeader,
          [this, id, keys, reply = std::move(done)](const absl::Status& read) mutable {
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
    auto attached = parts_.lessor.EncodedKeys(id, LeaseTtl::kKeysField);
    if (!attached.ok()) return reply.Take()(std::optional<LeaseTtl>());  // revoked meanwhile
    found.encoded_keys = *std::move(attached);
    reply.Take()(std::optional(std::move(found)));
  });
}

}  // namespace member
