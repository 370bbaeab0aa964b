#include "agent/disks.h"

#include <fmt/format.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <string_view>
#include <system_error>

#include "agent/mounts.h"

namespace agent {
namespace {

void AddDisksOf(base::Files& files, const std::string& path, Disks* disks);

// Through partitions, loop devices, and the devices that LVM, RAID and dm-crypt are made of.
void AddDisksBelow(base::Files& files, const std::filesystem::path& device, Disks* disks) {
  std::error_code error;
  const std::filesystem::path real = std::filesystem::canonical(device, error);
  if (error) return;
  if (std::filesystem::exists(real / "partition", error))
    return AddDisksBelow(files, real.parent_path(), disks);
  disks->names.insert(real.filename());
  if (std::string image; std::getline(std::ifstream(real / "loop/backing_file"), image))
    AddDisksOf(files, image, disks);
  for (std::filesystem::directory_iterator part(real / "slaves", error), end; part != end;
       part.increment(error)) {
    AddDisksBelow(files, part->path(), disks);
  }
}

// An overlay, a btrfs subvolume and a ZFS dataset each have a device number of their own, and no
// block device.
void AddDisksOfMount(base::Files& files, const std::string& path, Disks* disks) {
  std::error_code error;
  const auto mount = MountHolding(base::MountTable(), std::filesystem::canonical(path, error));
  if (error || !mount.has_value()) return;
  constexpr std::string_view kUpperDir = "upperdir=";
  for (const std::string& option : mount->options) {
    if (option.starts_with(kUpperDir)) AddDisksOf(files, option.substr(kUpperDir.size()), disks);
  }
  // Any other may show a folder of this host.
  constexpr std::string_view kRemoteFuse[] = {"fuse.ceph-fuse", "fuse.glusterfs", "fuse.s3fs",
                                              "fuse.sshfs"};
  if (mount->type.starts_with("fuse") && std::ranges::count(kRemoteFuse, mount->type) == 0)
    disks->complete = false;
  if (mount->type == "zfs")
    disks->names.insert("ZFS pool " + mount->source.substr(0, mount->source.find('/')));
  if (mount->type != "btrfs") return;
  disks->names.insert("btrfs " + mount->device);
  const std::filesystem::path device = std::filesystem::weakly_canonical(mount->source, error);
  if (!error) AddDisksBelow(files, "/sys/class/block" / device.filename(), disks);
}

void AddDisksOf(base::Files& files, const std::string& path, Disks* disks) {
  const auto info = files.Stat(path);
  if (!info.ok()) {
    disks->complete = false;
    return;
  }
  const std::string number = fmt::format("{}:{}", major(info->device), minor(info->device));
  if (!disks->names.insert(number).second) return;
  AddDisksBelow(files, "/sys/dev/block/" + number, disks);
  if (major(info->device) == 0) AddDisksOfMount(files, path, disks);
}

}  // namespace

Disks DisksOf(base::Files& files, const std::string& path) {
  Disks disks;
  AddDisksOf(files, path, &disks);
  return disks;
}

}  // namespace agent
