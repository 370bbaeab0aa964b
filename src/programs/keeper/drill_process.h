// The daemon's drills. Each is a process of its own: a drill that goes wrong must not take the
// daemon along.
#pragma once

#include <string>

#include "agent/drill_job.h"
#include "commands.h"

namespace keeper {

// Its copies together run one drill at a time. `session` outlives them.
agent::DrillRunner DrillInProcess(const Session& session, std::string config_path);

}  // namespace keeper
