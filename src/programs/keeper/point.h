// What the commands that choose a restore point share, beyond FindPoint. Main thread only.
#pragma once

#include <optional>
#include <string>

#include "catalog/breaks.h"
#include "catalog/inventory.h"
#include "commands.h"

namespace keeper {

inline constexpr FlagSpec kTimelineFlag = {
    .name = "timeline", .help = "of an earlier history: its name as `windows` shows it"};

// What --timeline says, where the command has that flag; 0, or the exit status after the error was
// printed.
int TimelineFlag(const Session& session, std::optional<catalog::Timeline>* timeline);

// A shell command that restores the point into a new directory, with the session's configuration.
std::string RestoreCommandFor(const Session& session, const catalog::GoodPoint& point);

}  // namespace keeper
