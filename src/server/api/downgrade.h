// Maintenance.Downgrade: validate, enable, cancel. Handlers run on loops and never block.
#pragma once

#include <memory>

#include "api/context.h"
#include "net/http.h"
#include "rpc/server.h"

namespace api {

void RegisterDowngrade(rpc::Server& server, const Context& context);

// GET /downgrade/enabled of the peer port, which a joining member requests. Linearizable.
void ServeDowngradeEnabled(const Context& context,
                           const std::shared_ptr<net::HttpExchange>& exchange);

}  // namespace api
