// The requests that a switch makes of members and API servers, each through its own host. Blocking;
// thread-safe. Errors begin with the member's name only where several are asked.
#pragma once

#include <span>

#include "absl/status/statusor.h"
#include "apiserver/client.h"
#include "engine/fleet.h"
#include "engine/survey.h"
#include "switchover/server.h"

namespace switchover {

using Nodes = std::span<const engine::Node>;

// One attempt each.

// Unavailable unless the member serves a linearizable read.
absl::StatusOr<engine::Response> Serving(const engine::Fleet& fleet, const engine::Node& node);
// By its metrics.
absl::StatusOr<Server> AskServer(const engine::Fleet& fleet, const engine::Node& node);
absl::StatusOr<bool> IsDowngrading(const engine::Fleet& fleet, const engine::Node& node);
// OK if the host has none.
absl::Status ApiServerIsReady(const engine::Fleet& fleet, const engine::Node& node);
// The ConfigMap; null if the cluster has none.
absl::StatusOr<nlohmann::json> ReadKubeadmConfig(const apiserver::Client& api);
// Grants and revokes a lease, which changes no key.
absl::Status TryWrite(const engine::Fleet& fleet, const engine::Node& node);

// Each of these waits for at most the fleet's timeout.

// Until all members serve, and have the same hash at one revision. DataLoss, at once, if they
// differ.
absl::Status AwaitEqualData(const engine::Fleet& fleet, Nodes nodes);
// Until another member leads. Returns whether `node` did, and handed over to `heir`.
absl::StatusOr<bool> HandOver(const engine::Fleet& fleet, const engine::Node& node,
                              const engine::Node& heir);
// Until the data of all members is fit for `series`.
absl::Status Downgrade(const engine::Fleet& fleet, Nodes nodes, Version series);
absl::Status CancelDowngrade(const engine::Fleet& fleet, const engine::Node& node);

}  // namespace switchover
