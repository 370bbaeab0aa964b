// Lets the archive catch up with a cluster before an undelete writes to it. Blocking.
#pragma once

#include "absl/status/status.h"
#include "history/context.h"
#include "history/undelete.h"
#include "undelete/kubeconfig.h"

namespace history {

// "The newest deletion" and "all since" reach up to now, and the archive may end seconds earlier:
// an object that was created and deleted again meanwhile would come back in its earlier version.
// Reloads `backups` until they have the API server's present revision, and fails with kGap if they
// do not get there. Does nothing for a dry run, where the request names its end, or if the user may
// not list.
absl::Status AwaitArchive(const Context& context, const UndeleteRequest& request,
                          const undelete::Kubeconfig& kubeconfig, Backups* backups);

}  // namespace history
