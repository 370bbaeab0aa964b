// Applies the auth entries that etcd members of a mixed cluster put into the log. Auth is always
// off here, but users and roles are stored as etcd stores them: whether etcd accepts `auth enable`
// depends on them, and so does an etcd member that receives this member's db as a snapshot.
// Apply thread, within an entry.
#pragma once

#include "absl/status/status.h"
#include "member/request.h"
#include "mvcc/backend.h"

namespace member {

bool IsAuthRequest(const RequestView& request);

// OK when the request was applied, has no effect, or is one that etcd refuses. An error means that
// nothing was written and the member cannot go on: Unimplemented for a request that turns auth on,
// DataLoss for a damaged db.
absl::Status ApplyAuthRequest(const RequestView& request, mvcc::Backend& backend);

}  // namespace member
