// The commands for the Helm chart. Main thread only.
#pragma once

#include "absl/status/status.h"
#include "commands.h"

namespace keeper {

Command ChartCommand();

// As Fail, in one line that is the last: a pod shows only that one as the reason why it waits.
int FailForPod(const absl::Status& status);

}  // namespace keeper
