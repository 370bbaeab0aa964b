// The Lock and Election services. They are clients of KV, Lease and Watch, with the caller's
// identity. Handlers run on loops and never block.
#pragma once

#include "rpc/server.h"

namespace api {

void RegisterLock(rpc::Server& server);
void RegisterElection(rpc::Server& server);

}  // namespace api
