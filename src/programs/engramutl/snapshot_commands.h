// `snapshot status` and `snapshot restore`, which engramctl offers too. Main thread only.
#pragma once

#include "absl/status/status.h"
#include "command.h"
#include "flags.h"

namespace engramutl {

// The commands need this flag and --write-out from whoever offers them.
inline constexpr engramctl::FlagSpec kTimeoutFlag = {
    .name = "timeout",
    .type = engramctl::FlagType::kDuration,
    .default_value = "10s",
    .help = "how long to wait while another process has the db file locked, 0 to wait forever"};

engramctl::Command SnapshotStatusCommand();
engramctl::Command SnapshotRestoreCommand();

// Sends log lines to standard error, in etcdutl's form.
absl::Status ConfigureLogging();

}  // namespace engramutl
