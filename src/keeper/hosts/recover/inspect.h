// Judges the files of members that do not respond as their own start would, by member::Inspect().
// That runs here on a copy: a host may have no engramutl, and its locks must stay free for a server
// that is starting. Blocking; one thread.
#pragma once

#include <vector>

#include "absl/status/status.h"
#include "member/options.h"
#include "recover/fleet.h"

namespace recover {

// Sets Host::log_unusable. A member that is down on intact files counts as stopped from then on, so
// that it is started. Returns why, for each member that could not be judged.
std::vector<absl::Status> InspectLogs(const Fleet& fleet, const Placement& placement,
                                      Observations* seen);

// Copies a stopped member's WAL, and the snapshots that it has received, into `to`'s data
// directory.
absl::Status CopyLog(const Remote& remote, const Setup& setup, const member::MemberOptions& to);

}  // namespace recover
