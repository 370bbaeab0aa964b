#include "stores/mount_point.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include <algorithm>
#include <climits>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <sstream>
#include <system_error>

#include "base/mount_table.h"
#include "base/sha256.h"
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

struct MountOfPath {
  uint64_t id = 0;
  bool is_root = false;
};

// Nothing where the path does not exist, and before Linux 5.8.
std::optional<MountOfPath> MountOf(const std::string& path) {
  struct statx info {};
  if (::statx(AT_FDCWD, (path + "/.").c_str(), 0, STATX_MNT_ID, &info) != 0 ||
      (info.stx_mask & STATX_MNT_ID) == 0) {
    return std::nullopt;
  }
  return MountOfPath{info.stx_mnt_id, (info.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0};
}

std::optional<base::MountEntry> FolderOf(const MountOfPath& mount) {
  const std::vector<base::MountEntry> table = base::MountTable();
  const auto found = std::ranges::find(table, mount.id, &base::MountEntry::id);
  return found == table.end() ? std::nullopt : std::optional(*found);
}

// Whether another folder of the surrounding file system is mounted there. A unit or a pod binds a
// folder onto its own path, which is not that.
bool IsBindMount(base::Files& files, const std::string& point) {
  const std::optional<MountOfPath> mount = MountOf(point);
  if (!mount.has_value() || !mount->is_root ||
      !SharesFileSystem(files, point, {base::DirName(point)}).value_or(false)) {
    return false;
  }
  const std::optional<base::MountEntry> folder = FolderOf(*mount);
  return folder.has_value() && !folder->root.ends_with(folder->point) &&
         !folder->point.ends_with(folder->root);
}

// How many of the last folders of `path` have those names within their file system too. That is the
// same for a pod and its host, and grows once the path leads beneath its disk.
std::optional<int> DepthOnDisk(const std::string& path) {
  std::error_code error;
  const std::filesystem::path real = std::filesystem::canonical(path, error);
  const std::optional<MountOfPath> mount = error ? std::nullopt : MountOf(real);
  const std::optional<base::MountEntry> folder =
      mount.has_value() ? FolderOf(*mount) : std::nullopt;
  if (!folder.has_value()) return std::nullopt;
  std::filesystem::path outer = real;
  int depth = 0;
  for (; outer != folder->point && outer.has_filename(); outer = outer.parent_path()) ++depth;
  for (std::filesystem::path inner = folder->root;
       inner.has_filename() && inner.filename() == outer.filename(); ++depth) {
    inner = inner.parent_path();
    outer = outer.parent_path();
  }
  return depth;
}

// It does not name the mount point, which a pod and its host see in different places.
std::string MountNotePath(const std::string& path, const std::string& state_dir) {
  return base::JoinPath(state_dir,
                        "mounted-" + base::DigestToHex(base::Sha256(path)).substr(0, 16));
}

// The deepest mount point that /etc/fstab has at or above `path`, and mounts by itself; or empty.
std::string MountPointInFstab(base::Files& files, const std::string& path) {
  std::string deepest;
  std::istringstream lines(base::ReadFile(files, "/etc/fstab").value_or(""));
  for (std::string line; std::getline(lines, line);) {
    std::string source, point, type, options;
    std::istringstream(line) >> source >> point >> type >> options;
    point = base::UnescapeMountPath(point);
    while (point.ends_with('/')) point.pop_back();
    const bool by_hand = ("," + options + ",").find(",noauto,") != std::string::npos &&
                         options.find("x-systemd.automount") == std::string::npos;
    if (!source.starts_with('#') && !by_hand && point.size() > deepest.size() &&
        (path + "/").starts_with(point + "/")) {
      deepest = point;
    }
  }
  return (std::string(kConfigFolder) + "/").starts_with(deepest + "/") ? "" : deepest;
}

bool HoldsAStore(base::Files& files, const std::string& path) {
  return std::ranges::any_of(
      files.List(path).value_or(std::vector<std::string>()), [&](const std::string& cluster) {
        return base::Exists(files, base::JoinPath(path, cluster + "/store.json"));
      });
}

}  // namespace

absl::StatusOr<std::string> MountPointOf(base::Files& files, const std::string& path,
                                         const std::string& state_dir) {
  for (std::string point = path; point != base::DirName(point); point = base::DirName(point)) {
    // A btrfs subvolume has a device number of its own without being mounted.
    const std::optional<MountOfPath> mount = MountOf(point);
    ASSIGN_OR_RETURN(const bool below, SharesFileSystem(files, point, {base::DirName(point)}));
    if (mount.has_value() ? !mount->is_root : below) continue;
    const absl::Status mounted = CheckMounted(files, path, point, {"/", state_dir});
    if (mounted.ok()) return point;
    if (!absl::IsFailedPrecondition(mounted)) return mounted;
  }
  return std::string();
}

absl::Status CheckMounted(base::Files& files, const std::string& path,
                          const std::string& mount_point, std::vector<std::string> local) {
  if (mount_point.empty()) return absl::OkStatus();
  local.insert(local.end(), {base::DirName(mount_point), kConfigFolder});
  const absl::StatusOr<bool> beneath = SharesFileSystem(files, path, local);
  if (!beneath.ok() || !*beneath || IsBindMount(files, mount_point)) return beneath.status();
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "nothing is mounted at {}: mount the store there, or correct its "
                          "mount point",
                          mount_point);
}

absl::Status NoteIfMounted(base::Files& files, const std::string& path,
                           const std::string& state_dir) {
  if (state_dir.empty()) return absl::OkStatus();
  const std::string note = MountNotePath(path, state_dir);
  if (base::Exists(files, note)) return absl::OkStatus();
  ASSIGN_OR_RETURN(const std::string point, MountPointOf(files, path, state_dir));
  if (point.empty()) return absl::OkStatus();
  return base::WriteFileAtomically(
      files, note, fmt::format("{} {}\n", DepthOnDisk(path).value_or(INT_MAX), path), 0600);
}

absl::Status CheckStillMounted(base::Files& files, const std::string& path,
                               const std::string& state_dir) {
  if (state_dir.empty() || HoldsAStore(files, path)) return absl::OkStatus();
  const std::string note = MountNotePath(path, state_dir);
  if (!base::Exists(files, note)) {
    const std::string expected = MountPointInFstab(files, path);
    const absl::Status mounted = CheckMounted(files, path, expected, {});
    if (!absl::IsFailedPrecondition(mounted)) return absl::OkStatus();
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                            "the disk of {} is not mounted: mount {}, or take it out of /etc/fstab",
                            path, expected);
  }
  ASSIGN_OR_RETURN(const std::string point, MountPointOf(files, path, state_dir));
  // A pod that mounts only the store cannot see what it is mounted on.
  int noted_depth = 0;
  std::istringstream(base::ReadFile(files, note).value_or("")) >> noted_depth;
  if (!point.empty() && DepthOnDisk(path).value_or(0) <= noted_depth) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "the disk of {} is not mounted: mount it, or remove {} to begin anew on "
                          "this host's own disk",
                          path, note);
}

bool IsOnShare(const std::string& path) {
  constexpr uint32_t kShares[] = {NFS_SUPER_MAGIC,  CIFS_SUPER_MAGIC, SMB2_SUPER_MAGIC,
                                  CEPH_SUPER_MAGIC, FUSE_SUPER_MAGIC, V9FS_MAGIC};
  struct statfs info {};
  return ::statfs(path.c_str(), &info) == 0 &&
         std::ranges::count(kShares, static_cast<uint32_t>(info.f_type)) > 0;
}

}  // namespace stores
