#include "api/write.h"

#include "api/access.h"
#include "member/canonical_wire.h"
#include "member/errors.h"
#include "member/strict_wire.h"
#include "proto/internal.pb.h"

namespace api {
namespace {

class CallProposal final : public member::Proposal {
 public:
  CallProposal(const Context& context, rpc::CallPtr call, WaitingCall counted, BodyEdit edit)
      : context_(context), call_(std::move(call)), counted_(std::move(counted)), edit_(edit) {
    DropIfAbandoned(*call_, this);
  }

  void Done(member::ApplyResult result) override {
    if (edit_ != nullptr && result.status.ok()) edit_(&result.body);
    net::Loop& loop = call_->loop();
    context_.answers.Deliver(
        loop, [&context = context_, call = std::move(call_), result = std::move(result)]() mutable {
          if (!result.status.ok()) return call->Finish(result.status);
          RespondWithBody(context, *call, result.revision, std::move(result.body));
        });
  }

 private:
  const Context& context_;
  rpc::CallPtr call_;
  const WaitingCall counted_;
  const BodyEdit edit_;
};

const google::protobuf::Descriptor& TypeOf(member::RequestKind kind) {
  return *etcdserverpb::InternalRaftRequest::descriptor()
              ->FindFieldByNumber(static_cast<int>(kind))
              ->message_type();
}

// Rounds of consensus between the turns of `loop`, for as long as they are owed.
void RunConsensus(member::Member& member, net::Loop& loop) {
  loop.StepAside([&member, &loop] {
    // The responses of the round must not wait for the sync.
    if (member.RunAndSyncIfIdle([] { net::Loop::WakeForHeldPosts(); }))
      loop.Post([&member, &loop] { RunConsensus(member, loop); });
  });
}

}  // namespace

void RespondWithBody(const Context& context, rpc::Call& call, int64_t revision, std::string body) {
  constexpr size_t kCopiedBodyBytesMax = 16 << 10;
  rpc::Message message = context.WithHeader(revision);
  if (body.size() <= kCopiedBodyBytesMax) {
    message.bytes()->append(body);
  } else {
    message.AddShared(std::make_shared<const std::string>(std::move(body)));
  }
  call.Respond(std::move(message));
}

member::CancelFlag CancelFlagOf(rpc::Call& call) {
  auto cancelled = std::make_shared<std::atomic<bool>>(false);
  call.SetCancelCallback([cancelled](const absl::Status&) { cancelled->store(true); });
  return cancelled;
}

void DropIfAbandoned(rpc::Call& call, member::Proposal* proposal) {
  proposal->deadline = call.deadline();
  proposal->cancelled = member::CancelFlag(member::CancelFlag(), &call.abandoned());  // not owned
}

bool CheckRoom(const Context& context, const rpc::CallPtr& call, uint64_t cost) {
  if (context.member.HasRoom(cost)) return true;
  context.member.RaiseNoSpace([&context, call](const absl::Status&) {
    context.answers.Deliver(call->loop(), [call] { call->Finish(member::NoSpaceError()); });
  });
  return false;
}

void ProposeFor(const Context& context, rpc::CallPtr call, member::RequestKind kind,
                std::string_view message, uint64_t cost, BodyEdit edit) {
  if (cost > 0 && !CheckRoom(context, call, cost)) return;
  // One that is too large stays so, and is refused by the member.
  std::string canonical;
  const google::protobuf::Descriptor& type = TypeOf(kind);
  if (message.size() <= context.options.max_request_bytes && !member::IsCanonical(type, message)) {
    if (!member::ParsesInGo(type, message)) return call->Finish(UnmarshalError());
    canonical = member::Canonical(type, message);
    message = canonical;
  }
  auto caller = Identify(context, *call);
  if (!caller.ok()) return call->Finish(caller.status());
  WaitingCall waiting(0);  // the member counts the entry
  if (!waiting.admitted()) return call->Finish(member::TooManyRequestsError());
  net::Loop& loop = call->loop();
  auto proposal =
      std::make_unique<CallProposal>(context, std::move(call), std::move(waiting), edit);
  proposal->identity = *std::move(caller);
  if (context.member.ProposeQuietly(kind, message, std::move(proposal)))
    RunConsensus(context.member, loop);
}

void WhenLinearizable(const Context& context, rpc::CallPtr call, absl::AnyInvocable<void()> then) {
  WaitingCall counted(call->request_bytes());
  if (!counted.admitted()) return call->Finish(member::TooManyRequestsError());
  net::Loop& loop = call->loop();
  auto respond = [waiting = std::move(call), held = std::move(counted),
                  read = std::move(then)](const absl::Status& status) mutable {
    if (waiting->done()) return;
    if (!status.ok()) return waiting->Finish(status);
    read();
  };
  if (context.member.ReadQuietly(context.answers.On<absl::Status>(loop, std::move(respond))))
    RunConsensus(context.member, loop);
}

}  // namespace api
