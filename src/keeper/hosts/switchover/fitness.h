// A switch restarts every member, so a fault that a running member hides, such as an expired
// certificate, would take it down for good: putting it back is a restart too. These checks refuse
// such a cluster before anything changes. Pure functions, thread-safe.
#pragma once

#include "absl/status/status.h"
#include "engine/survey.h"
#include "switchover/seen.h"
#include "switchover/server.h"

namespace switchover {

// Errors are one line that begins with the member.

// Every member serves and could be restarted. One whose move is unfinished may be down.
absl::Status CheckMembers(const engine::Survey& survey, const Seen& seen);
// The members can run beside `target`, and it on their data.
absl::Status CheckVersions(const engine::Survey& survey, const Server& target);

}  // namespace switchover
