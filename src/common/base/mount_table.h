// The kernel's table of this process's mounts. Thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace base {

inline constexpr char kMountTablePath[] = "/proc/self/mountinfo";

struct MountEntry {
  uint64_t id = 0;
  std::string device;  // "8:1", of the file system: the same for all subvolumes of a btrfs
  std::string root;    // the folder of that file system which is mounted
  std::string point, type, source;
  std::vector<std::string> options;  // of the file system
  bool follows_host = false;         // it is a slave of a mount in another namespace
};

// In the order in which they were mounted, without lines that are incomplete.
std::vector<MountEntry> ParseMountTable(std::string_view text);
// Empty if it cannot be read. Blocking, but never on a mounted file system.
std::vector<MountEntry> MountTable();

// There and in /etc/fstab, a backslash and three octal digits stand for one byte, such as a blank.
std::string UnescapeMountPath(std::string_view text);

}  // namespace base
