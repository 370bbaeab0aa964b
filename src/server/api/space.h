// Autopilot's part of the client API: its check of writes, and service engrampb.Space. Both need
// ApiOptions::admission. Loop threads.
#pragma once

#include <string_view>

#include "api/context.h"
#include "member/views.h"
#include "rpc/call.h"
#include "rpc/server.h"

namespace api {

// Whether the write may be proposed now. If not, the call is refused, or `handler` gets `request`
// again later.
bool PassesAutopilot(const Context& context, const rpc::CallPtr& call, const member::TxnView& txn,
                     std::string_view request, UnaryHandler handler);
bool PassesAutopilot(const Context& context, const rpc::CallPtr& call, const member::PutView& put,
                     std::string_view request, UnaryHandler handler);

void RegisterSpace(rpc::Server& server, const Context& context);

}  // namespace api
