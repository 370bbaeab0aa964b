// Where the keeper's pod sees the folders of those files that it mounts by themselves. Such a
// mount keeps showing a file that was replaced on the host; the folder shows the new one.
#pragma once

namespace text {

inline constexpr char kHostFolders[] = "/engram-host";

}  // namespace text
