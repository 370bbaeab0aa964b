#include "api/lease.h"

#include <deque>
#include <limits>
#include <utility>

#include "api/access.h"
#include "api/leader_call.h"
#include "api/write.h"
#include "base/status.h"
#include "base/wire.h"
#include "lease/lessor.h"
#include "member/apply/cost.h"
#include "member/errors.h"
#include "proto/rpc.pb.h"

namespace api {
namespace {

namespace pb = etcdserverpb;
namespace wire = base::wire;

void Grant(const Context& context, rpc::CallPtr call, std::string_view request) {
  pb::LeaseGrantRequest grant;
  if (!Parse(request, &grant)) return call->Finish(UnmarshalError());
  // Chosen here, so that all members grant the same one.
  while (grant.id() == 0) {
    grant.set_id(
        static_cast<int64_t>(context.member.NextRequestId() & std::numeric_limits<int64_t>::max()));
  }
  ProposeFor(context, std::move(call), member::RequestKind::kLeaseGrant, grant.SerializeAsString(),
             member::kLeaseGrantCost);
}

void Revoke(const Context& context, rpc::CallPtr call, std::string_view request) {
  pb::LeaseRevokeRequest revoke;
  if (!Parse(request, &revoke)) return call->Finish(UnmarshalError());
  ProposeFor(context, std::move(call), member::RequestKind::kLeaseRevoke, request);
}

constexpr int kNotFound = 404;

peer::Question LeaseRequest(std::string path, std::string body) {
  return {.method = "POST",
          .path = std::move(path),
          .headers = {{"Content-Type", "application/protobuf"}},
          .body = std::move(body)};
}

// The TTL in the leader's response to a renewal.
absl::StatusOr<int64_t> RenewedTtl(const absl::StatusOr<peer::Answer>& answer) {
  RETURN_IF_ERROR(answer.status());
  if (answer->status == kNotFound) return 0;
  pb::LeaseKeepAliveResponse response;
  if (!Parse(answer->body, &response)) return UnmarshalError();
  return response.ttl();
}

void RespondTimeToLive(const Context& context, rpc::Call& call,
                       const pb::LeaseTimeToLiveResponse& response) {
  const absl::Status permitted =
      CheckLeaseKeys(context, call, {response.keys().begin(), response.keys().end()});
  if (!permitted.ok()) return call.Finish(permitted);
  rpc::Message message = context.WithHeader(context.member.store().current_revision());
  response.AppendToString(message.bytes());
  call.Respond(std::move(message));
}

void TimeToLiveAtLeader(const Context& context, const rpc::CallPtr& call,
                        const pb::LeaseTimeToLiveRequest& ask) {
  CallLeader(context, call, LeaseRequest("/leases/internal", WrapInternal(ask.SerializeAsString())),
             [&context, call, id = ask.id()](const absl::StatusOr<peer::Answer>& answer) {
               if (!answer.ok()) return call->Finish(answer.status());
               pb::LeaseTimeToLiveResponse response;
               if (answer->status == kNotFound) {
                 response.set_id(id);
                 response.set_ttl(-1);
               } else if (const auto inner = UnwrapInternal(answer->body);
                          !inner || !Parse(*inner, &response)) {
                 return call->Finish(UnmarshalError());
               }
               response.clear_header();
               RespondTimeToLive(context, *call, response);
             });
}

void AnswerTimeToLive(const Context& context, const rpc::CallPtr& call,
                      const pb::LeaseTimeToLiveRequest& ask, bool confirmed) {
  if (!context.member.lessor().is_primary()) return TimeToLiveAtLeader(context, call, ask);
  pb::LeaseTimeToLiveResponse response;
  const bool found = FillTimeToLive(context.member.lessor(), ask, &response);
  // A new leader may not have applied the grant yet; an old one may not know its successor.
  if (!confirmed && (!found || context.member.stalled())) {
    return WhenLinearizable(context, call,
                            [&context, call, ask] { AnswerTimeToLive(context, call, ask, true); });
  }
  if (!found) response.set_ttl(-1);
  RespondTimeToLive(context, *call, response);
}

// NOLINTNEXTLINE(performance-unnecessary-value-param): it is a UnaryHandler
void TimeToLive(const Context& context, rpc::CallPtr call, std::string_view request) {
  pb::LeaseTimeToLiveRequest ask;
  if (!Parse(request, &ask)) return call->Finish(UnmarshalError());
  AnswerTimeToLive(context, call, ask, /*confirmed=*/false);
}

// NOLINTNEXTLINE(performance-unnecessary-value-param): it is a UnaryHandler
void Leases(const Context& context, rpc::CallPtr call, std::string_view) {
  pb::LeaseLeasesResponse response;
  for (const lease::LeaseInfo& info : context.member.lessor().Leases())
    response.add_leases()->set_id(info.id);
  rpc::Message message = context.WithHeader(context.member.store().current_revision());
  response.AppendToString(message.bytes());
  call->Respond(std::move(message));
}

// One keep-alive stream: answers in the order of the requests, also when one of them has to wait
// for a revocation.
class KeepAliveStream final : public rpc::StreamReceiver {
 public:
  KeepAliveStream(const Context& context, rpc::CallPtr call)
      : context_(context), shared_(std::make_shared<Shared>()) {
    shared_->call = std::move(call);
  }
  ~KeepAliveStream() override { shared_->call.reset(); }

  void OnMessage(std::string_view bytes) override {
    pb::LeaseKeepAliveRequest request;
    if (!Parse(bytes, &request)) return shared_->Finish(UnmarshalError());
    // The header states the revision before the renewal.
    auto answer = std::make_shared<Answer>();
    answer->id = request.id();
    answer->revision = context_.member.store().current_revision();
    shared_->answers.push_back(answer);
    RenewHere(context_, request.id(), shared_->call->loop(), /*confirmed=*/false,
              [&context = context_, shared = shared_, answer](const absl::StatusOr<int64_t>& ttl) {
                if (!ttl.ok()) return AskLeader(context, shared, answer);
                answer->ttl = *ttl;
                answer->ready = true;
                shared->SendReady(context);
              });
  }

  void OnHalfClose() override {
    shared_->half_closed = true;
    shared_->SendReady(context_);
  }
  void OnCancel(const absl::Status&) override { shared_->call.reset(); }

 private:
  struct Answer {
    int64_t id = 0;
    int64_t ttl = 0;
    int64_t revision = 0;
    bool ready = false;
  };
  // Outlives the receiver while a revocation is awaited. Loop thread.
  struct Shared {
    rpc::CallPtr call;  // null once the stream is over
    std::deque<std::shared_ptr<Answer>> answers;
    bool half_closed = false;

    void Finish(const absl::Status& status) {
      if (call == nullptr) return;
      const rpc::CallPtr ended = std::exchange(call, nullptr);
      ended->Finish(status);
    }
    void SendReady(const Context& context) {
      if (call == nullptr) return;
      while (!answers.empty() && answers.front()->ready) {
        const Answer& answer = *answers.front();
        rpc::Message message = context.WithHeader(answer.revision);
        wire::AppendNonZero(message.bytes(), 2, static_cast<uint64_t>(answer.id));
        wire::AppendNonZero(message.bytes(), 3, static_cast<uint64_t>(answer.ttl));
        call->Send(std::move(message));
        answers.pop_front();
      }
      if (half_closed && answers.empty()) Finish(absl::OkStatus());
    }
  };

  // Only the leader knows how long leases live. The answers keep their order.
  static void AskLeader(const Context& context, const std::shared_ptr<Shared>& shared,
                        std::shared_ptr<Answer> answer) {
    if (shared->call == nullptr) return;
    pb::LeaseKeepAliveRequest request;
    request.set_id(answer->id);
    CallLeader(context, shared->call, LeaseRequest("/leases", request.SerializeAsString()),
               [&context, shared,
                answer = std::move(answer)](const absl::StatusOr<peer::Answer>& response) {
                 const auto ttl = RenewedTtl(response);
                 if (!ttl.ok()) return shared->Finish(ttl.status());
                 answer->ttl = *ttl;
                 answer->ready = true;
                 shared->SendReady(context);
               });
  }

  const Context& context_;
  const std::shared_ptr<Shared> shared_;
};

}  // namespace

bool FillTimeToLive(const lease::Lessor& lessor, const pb::LeaseTimeToLiveRequest& ask,
                    pb::LeaseTimeToLiveResponse* response) {
  response->set_id(ask.id());
  const auto info = lessor.Find(ask.id());
  if (!info) return false;
  response->set_ttl(info->remaining_seconds);
  response->set_grantedttl(info->granted_ttl_seconds);
  if (!ask.keys()) return true;
  const auto keys = lessor.Keys(ask.id());
  if (keys.ok()) {
    for (const std::string& key : *keys) response->add_keys(key);
  }
  return true;
}

std::string WrapInternal(std::string_view message) {
  std::string out;
  wire::AppendBytes(&out, 1, message);
  return out;
}

std::optional<std::string_view> UnwrapInternal(std::string_view bytes) {
  std::string_view inner;
  wire::Reader reader(bytes);
  while (reader.Next()) {
    if (reader.field() == 1) inner = reader.bytes();
  }
  if (!reader.ok()) return std::nullopt;
  return inner;
}

namespace {

// A lease was renewed in full: what a checkpoint says of its remaining time no longer holds.
void ClearCheckpoint(const Context& context, int64_t id) {
  pb::LeaseCheckpointRequest request;
  request.add_checkpoints()->set_id(id);
  // Should it fail, the next renewal asks again.
  context.member.Propose(member::RequestKind::kLeaseCheckpoint, request.SerializeAsString(),
                         std::make_unique<member::CallbackProposal>(nullptr));
}

}  // namespace

void RenewHere(const Context& context, int64_t id, net::Loop& loop, bool confirmed,
               absl::AnyInvocable<void(absl::StatusOr<int64_t> ttl)> done) {
  const auto confirm = [&] {
    context.member.Read(
        [&context, id, &loop, done = std::move(done)](const absl::Status& status) mutable {
          context.answers.Deliver(
              loop, [&context, id, &loop, done = std::move(done), status]() mutable {
                if (!status.ok()) return done(status);
                RenewHere(context, id, loop, /*confirmed=*/true, std::move(done));
              });
        });
  };
  // A follower passes the renewal on at once, however slow its own disk is.
  if (!context.member.lessor().is_primary()) return done(lease::NotPrimaryError());
  // What a leader that was replaced promises, its successor does not keep.
  if (!confirmed && context.member.stalled()) return confirm();
  const auto renewal = context.member.lessor().Renew(id);
  switch (renewal.outcome) {
    case lease::Lessor::RenewOutcome::kRenewed:
      if (renewal.clear_checkpoint) ClearCheckpoint(context, id);
      return done(renewal.ttl_seconds);
    case lease::Lessor::RenewOutcome::kNotFound:
      // A new leader may not have applied the grant yet.
      return confirmed ? done(0) : confirm();
    case lease::Lessor::RenewOutcome::kNotPrimary:
      return done(lease::NotPrimaryError());
    case lease::Lessor::RenewOutcome::kExpired:
      // Its end is decided: the answer is TTL 0, once the lease is gone. Another leader may let it
      // live.
      return context.member.lessor().OnceRevoked(
          id, [&context, &loop, done = std::move(done)](bool gone) mutable {
            context.answers.Deliver(loop, [done = std::move(done), gone]() mutable {
              gone ? done(0) : done(lease::NotPrimaryError());
            });
          });
  }
}

void RegisterLease(rpc::Server& server, const Context& context) {
  RegisterUnary(server, context, "/etcdserverpb.Lease/LeaseGrant", Grant);
  RegisterUnary(server, context, "/etcdserverpb.Lease/LeaseRevoke", Revoke);
  RegisterUnary(server, context, "/etcdserverpb.Lease/LeaseTimeToLive", TimeToLive);
  RegisterUnary(server, context, "/etcdserverpb.Lease/LeaseLeases", Leases);
  server.RegisterBidiStream("/etcdserverpb.Lease/LeaseKeepAlive", [&context](rpc::CallPtr call) {
    return std::make_unique<KeepAliveStream>(context, std::move(call));
  });
}

}  // namespace api
