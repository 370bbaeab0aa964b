// A request to the leader's peer port on behalf of a client's call. Loop thread.
#pragma once

#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "api/context.h"
#include "peer/transport.h"
#include "rpc/call.h"

namespace api {

// Repeats `request`, which must be idempotent, until a leader responds with status 200 or 404, or
// the request timeout has passed. No thread waits while there is no leader. `done` is called on the
// call's loop, unless the call is over by then.
void CallLeader(const Context& context, rpc::CallPtr call, peer::Question request,
                absl::AnyInvocable<void(absl::StatusOr<peer::Answer>)> done);

}  // namespace api
