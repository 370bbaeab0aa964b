// Judges the files of members that do not respond as their own start would.
// That runs here on a copy: a host may have no engramutl, and its locks must stay free for a server
// that is starting. Blocking; one thread.
#pragma once

#include <vector>

#include "absl/status/status.h"
#include "recover/fleet.h"
#include "recover/judge.h"

namespace recover {

// Sets Host::log_unusable. A member that is down on intact files counts as stopped from then on, so
// that it is started. Returns why, for each member that could not be judged.
std::vector<absl::Status> InspectLogs(const Fleet& fleet, const Judge& judge,
                                      const Placement& placement, Observations* seen);

// Copies a stopped member's WAL, and the snapshots that it has received, into a data directory of
// this machine.
absl::Status CopyLog(const Remote& remote, const Setup& setup, base::Files& files,
                     const std::string& data_dir);

}  // namespace recover
