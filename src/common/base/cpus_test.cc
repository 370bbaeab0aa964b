#include "base/cpus.h"

#include <gtest/gtest.h>

#include <map>

namespace base {
namespace {

std::optional<double> QuotaWith(std::map<std::string, std::string> files) {
  return CgroupCpuQuota([&](const std::string& path) { return files[path]; });
}

TEST(CgroupCpuQuota, TakesTheLowestAmongTheAncestorsInV2) {
  std::map<std::string, std::string> files = {
      {"/proc/self/cgroup", "0::/pods/one/etcd\n"},
      {"/proc/self/mountinfo",
       "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n"
       "30 20 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"},
      {"/sys/fs/cgroup/pods/one/etcd/cpu.max", "max 100000\n"}};
  EXPECT_EQ(QuotaWith(files), std::nullopt);
  files["/sys/fs/cgroup/pods/cpu.max"] = "800000 100000\n";
  files["/sys/fs/cgroup/pods/one/cpu.max"] = "250000 100000\n";
  EXPECT_EQ(QuotaWith(files), 2.5);
}

TEST(CgroupCpuQuota, ReadsTheRootOfACgroupNamespace) {
  EXPECT_EQ(QuotaWith({{"/proc/self/cgroup", "0::/\n"},
                       {"/proc/self/mountinfo", "30 20 0:26 / /c\\040g ro - cgroup2 cgroup rw\n"},
                       {"/c g/cpu.max", "50000 100000\n"}}),
            0.5);
}

TEST(CgroupCpuQuota, PrefersV1AndFindsAContainersOwnMount) {
  std::map<std::string, std::string> files = {
      {"/proc/self/cgroup", "0::/other\n5:cpuset:/docker/a\n4:cpu,cpuacct:/docker/a\n"},
      {"/proc/self/mountinfo",
       "31 20 0:27 /docker/a /cg/cpuset ro - cgroup cgroup rw,cpuset\n"
       "32 20 0:28 /docker/ab /cg/foreign ro - cgroup cgroup rw,cpu,cpuacct\n"
       "33 20 0:28 /docker/a /cg/cpu ro - cgroup cgroup rw,cpu,cpuacct\n"},
      {"/cg/cpu/cpu.cfs_quota_us", "-1\n"},
      {"/cg/cpu/cpu.cfs_period_us", "100000\n"}};
  EXPECT_EQ(QuotaWith(files), std::nullopt);
  files["/cg/cpu/cpu.cfs_quota_us"] = "300000\n";
  EXPECT_EQ(QuotaWith(files), 3);
}

TEST(CgroupCpuQuota, IsAbsentWithoutProc) { EXPECT_EQ(QuotaWith({}), std::nullopt); }

}  // namespace
}  // namespace base
