#include "api/leader_call.h"

#include <memory>
#include <utility>

#include "member/errors.h"

namespace api {
namespace {

constexpr base::Duration kLeaderAttemptTimeout = std::chrono::seconds(2);
constexpr base::Duration kLeaderRetryPause = std::chrono::milliseconds(50);

struct LeaderCall {
  const Context& context;
  rpc::CallPtr call;
  peer::Question request;
  absl::AnyInvocable<void(absl::StatusOr<peer::Answer>)> done;
  base::Duration deadline;
};

void AttemptLeaderCall(const std::shared_ptr<LeaderCall>& state);

void RetryLeaderCall(const std::shared_ptr<LeaderCall>& state) {
  state->call->loop().RunAfter(kLeaderRetryPause, [state] { AttemptLeaderCall(state); });
}

void FinishLeaderAttempt(const std::shared_ptr<LeaderCall>& state,
                         absl::StatusOr<peer::Answer> response) {
  if (state->call->done()) return;
  if (!response.ok() || (response->status != 200 && response->status != 404))
    return RetryLeaderCall(state);  // the leader may be changing
  state->done(std::move(response));
}

void AttemptLeaderCall(const std::shared_ptr<LeaderCall>& state) {
  const Context& context = state->context;
  if (state->call->done()) return;
  if (context.clock.Monotonic() >= state->deadline) return state->done(member::TimeoutError());
  if (context.member.leader() == raft::kNoNode) return RetryLeaderCall(state);

  const bool posted = context.helpers.PostPeerCall([&context, state = state]() mutable {
    absl::StatusOr<peer::Answer> response = member::TimeoutError();
    if (context.clock.Monotonic() < state->deadline)
      response = context.member.AskLeader(state->request, kLeaderAttemptTimeout);
    net::Loop& loop = state->call->loop();
    loop.Post([state = std::move(state), response = std::move(response)]() mutable {
      FinishLeaderAttempt(state, std::move(response));
    });
  });
  if (!posted) state->done(member::TooManyRequestsError());
}

}  // namespace

void CallLeader(const Context& context, rpc::CallPtr call, peer::Question request,
                absl::AnyInvocable<void(absl::StatusOr<peer::Answer>)> done) {
  AttemptLeaderCall(std::make_shared<LeaderCall>(
      LeaderCall{.context = context,
                 .call = std::move(call),
                 .request = std::move(request),
                 .done = std::move(done),
                 .deadline = context.clock.Monotonic() + context.member.request_timeout()}));
}

}  // namespace api
