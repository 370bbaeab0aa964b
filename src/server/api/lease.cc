#include "api/lease.h"

#include <atomic>
#include <deque>
#include <limits>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "api/access.h"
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

// Of one stream. Finished renewals wait for earlier ones, such as that of an expired lease.
constexpr size_t kOpenRenewalsWhenCrowdedMax = 256;
constexpr size_t kQueuedRenewalsMax = 16384;
constexpr size_t kUnsentRenewalBytesMax = 256 << 10;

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

void RespondTimeToLive(const Context& context, rpc::Call& call, int64_t id,
                       const std::optional<member::LeaseTtl>& ttl) {
  const std::string_view keys = ttl.has_value() ? ttl->encoded_keys : std::string_view();
  if (const absl::Status permitted = CheckLeaseKeys(context, call, keys); !permitted.ok())
    return call.Finish(permitted);
  rpc::Message message = context.WithHeader(context.member.store().current_revision());
  std::string* const out = message.bytes();
  wire::AppendNonZero(out, 2, static_cast<uint64_t>(id));
  wire::AppendNonZero(out, 3, static_cast<uint64_t>(ttl.has_value() ? ttl->remaining_seconds : -1));
  if (ttl.has_value()) wire::AppendNonZero(out, 4, static_cast<uint64_t>(ttl->granted_seconds));
  out->append(keys);
  call.Respond(std::move(message));
}

void TimeToLive(const Context& context, rpc::CallPtr call, std::string_view request) {
  pb::LeaseTimeToLiveRequest query;
  if (!Parse(request, &query)) return call->Finish(UnmarshalError());
  using Result = absl::StatusOr<std::optional<member::LeaseTtl>>;
  net::Loop& loop = call->loop();
  WaitingCall waiting(0);
  if (!waiting.admitted()) return call->Finish(member::TooManyRequestsError());
  member::CancelFlag cancelled = CancelFlagOf(*call);
  auto respond = [&context, counted = std::move(waiting), id = query.id(),
                  caller = std::move(call)](const Result& ttl) {
    if (caller->done()) return;
    if (!ttl.ok()) return caller->Finish(ttl.status());
    RespondTimeToLive(context, *caller, id, *ttl);
  };
  context.member.leases().TimeToLive(query.id(), query.keys(), std::move(cancelled),
                                     context.answers.On<Result>(loop, std::move(respond)));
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
      : context_(context), loop_(call->loop()), shared_(std::make_shared<Shared>()) {
    shared_->call = std::move(call);
  }
  ~KeepAliveStream() override {
    *ended_ = true;
    shared_->call.reset();
  }

  void OnMessage(std::string_view bytes) override {
    pb::LeaseKeepAliveRequest request;
    if (!Parse(bytes, &request)) return shared_->Finish(UnmarshalError());
    WaitingCall waiting(0);
    if (!waiting.admitted()) return shared_->Finish(member::TooManyRequestsError());
    // The header states the revision before the renewal.
    auto answer = std::make_shared<Answer>();
    answer->id = request.id();
    answer->revision = context_.member.store().current_revision();
    shared_->answers.push_back(answer);
    ++shared_->open;
    shared_->Throttle();
    using Result = absl::StatusOr<int64_t>;
    auto respond = [&context = context_, shared = shared_, answer,
                    counted = std::move(waiting)](const Result& ttl) {
      if (!ttl.ok()) return shared->Finish(ttl.status());
      answer->ttl = *ttl;
      answer->ready = true;
      --shared->open;
      shared->SendReady(context);
    };
    context_.member.leases().Renew(request.id(), ended_,
                                   context_.answers.On<Result>(loop_, std::move(respond)));
  }

  void OnHalfClose() override {
    shared_->half_closed = true;
    shared_->SendReady(context_);
  }
  void OnCancel(const absl::Status&) override {
    *ended_ = true;
    shared_->call.reset();
  }

 private:
  struct Answer {
    int64_t id = 0;
    int64_t ttl = 0;
    int64_t revision = 0;
    bool ready = false;
  };
  // Outlives the receiver while a revocation is awaited. Loop thread.
  struct Shared : std::enable_shared_from_this<Shared> {
    rpc::CallPtr call;  // null once the stream is over
    std::deque<std::shared_ptr<Answer>> answers;
    size_t open = 0;  // answers that are not ready
    bool half_closed = false;
    bool awaits_room = false;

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
      if (half_closed && answers.empty()) return Finish(absl::OkStatus());
      Throttle();
    }
    // Reads no further requests while many are open, or the client takes no responses.
    void Throttle() {
      if (call == nullptr) return;
      const bool unread = call->queued_bytes() > kUnsentRenewalBytesMax;
      if (unread && !std::exchange(awaits_room, true)) {
        call->NotifyWhenWritable(kUnsentRenewalBytesMax / 2, [self = shared_from_this()] {
          self->awaits_room = false;
          self->Throttle();
        });
      }
      call->PauseReading(unread ||
                         (open >= kOpenRenewalsWhenCrowdedMax && WaitingCall::crowded()) ||
                         answers.size() >= kQueuedRenewalsMax);
    }
  };

  const Context& context_;
  net::Loop& loop_;
  const std::shared_ptr<Shared> shared_;
  const std::shared_ptr<std::atomic<bool>> ended_ = std::make_shared<std::atomic<bool>>(false);
};

}  // namespace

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
