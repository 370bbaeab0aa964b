#include "stores/mount_point.h"

#include <cstdint>

#include "base/status.h"

namespace stores {
namespace {

// A pod has the host's root file system only through such a mount.
constexpr char kConfigFolder[] = "/etc/engram-keeper";

absl::StatusOr<uint64_t> DeviceOf(base::Files& files, const std::string& path) {
  const auto info = files.Stat(path);
  if (info.ok()) return info->device;
  if (!absl::IsNotFound(info.status()) || base::DirName(path) == path) return info.status();
  return DeviceOf(files, base::DirName(path));
}

absl::StatusOr<bool> SharesFileSystem(base::Files& files, const std::string& path,
                                      const std::vector<std::string>& others) {
  // Only a look inside a folder makes autofs mount it.
  ASSIGN_OR_RETURN(const uint64_t device, DeviceOf(files, path + "/."));
  for (const std::string& other : others) {
    ASSIGN_OR_RETURN(const uint64_t other_device, DeviceOf(files, other));
    if (other_device == device) return true;
  }
  return false;
}

}  // namespace

absl::StatusOr<std::string> MountPointOf(base::Files& files, const std::string& path,
                                         const std::string& state_dir) {
  const absl::StatusOr<bool> own = SharesFileSystem(files, path, {"/", kConfigFolder, state_dir});
  RETURN_IF_ERROR(own.status());
  if (*own) return std::string();
  for (std::string point = path;; point = base::DirName(point)) {
    const absl::StatusOr<bool> below = SharesFileSystem(files, path, {base::DirName(point)});
    RETURN_IF_ERROR(below.status());
    if (!*below) return point;
  }
}

absl::Status CheckMounted(base::Files& files, const std::string& path,
                          const std::string& mount_point, std::vector<std::string> local) {
  if (mount_point.empty()) return absl::OkStatus();
  local.insert(local.end(), {base::DirName(mount_point), kConfigFolder});
  const absl::StatusOr<bool> beneath = SharesFileSystem(files, path, local);
  if (!beneath.ok() || !*beneath) return beneath.status();
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "nothing is mounted at {}: mount the store there, or correct its "
                          "mount point",
                          mount_point);
}

}  // namespace stores
