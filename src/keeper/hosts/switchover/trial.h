// A target that refuses a member's flags, or cannot serve the cluster's data, should fail while all
// members still run. These steps start its own program on the hosts, beside the members: an image's
// from a read-only mount, without a container. Pure functions, thread-safe.
#pragma once

#include <span>
#include <string>

#include "engine/plan.h"
#include "switchover/target.h"

namespace switchover {

// The nodes outlive the steps.

// The program takes each member's flags, and is the server that it is said to be.
engine::Step FlagsStep(std::span<const Change> changes, const Server& target);

// By the keeper of that node.
engine::Step BackupStep(const engine::Node& node, const std::string& cluster);

// By the keepers of these nodes. `recover` takes a member's program from its host's newest bundle.
engine::Step BundleStep(std::span<const engine::Node* const> nodes, const std::string& cluster);

// A drill of the newest backup on the program, by the keeper of the change's node.
engine::Step DrillStep(const Change& change, const Server& target, const std::string& cluster);

}  // namespace switchover
