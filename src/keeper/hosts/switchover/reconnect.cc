#include "switchover/reconnect.h"

#include "base/status.h"
#include "recover/api_server.h"

namespace switchover {

absl::Status AwaitReconnected(const engine::Fleet& fleet, const engine::Node& node) {
  if (!node.setup.api_server) return absl::OkStatus();
  ASSIGN_OR_RETURN(const recover::ApiClient server,
                   recover::ConnectApi(fleet, node.destination, node.setup, node.host.files));
  return recover::AwaitReading(fleet, server.api);
}

}  // namespace switchover
