// Readiness for systemd's Type=notify. Any thread.
#pragma once

namespace engram {

// Sends READY=1 to $NOTIFY_SOCKET, if that is set; a failure is logged.
void NotifyReady();

}  // namespace engram
