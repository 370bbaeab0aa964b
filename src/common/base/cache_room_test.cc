#include "base/cache_room.h"

#include <gtest/gtest.h>

#include <map>

namespace base {
namespace {

TEST(RoomForCache, IsTheLeastThatHeapsLeaveOfAnyLimit) {
  std::map<std::string, std::string> files = {
      {"/proc/self/cgroup", "0::/pods/etcd\n"},
      {"/proc/self/mountinfo",
       "30 20 0:26 / /v2 rw - cgroup2 cgroup2 rw\n31 20 0:27 / /v1 rw - cgroup cgroup rw,memory\n"},
      {"/v2/pods/etcd/memory.max", "max\n"},
      {"/v2/pods/memory.max", "4096\n"},
      {"/v1/memory.limit_in_bytes", "9223372036854771712\n"},
      {"/v1/etcd/memory.limit_in_bytes", "8192\n"}};
  const auto read = [&](const std::string& path) { return files[path]; };
  EXPECT_EQ(RoomForCache(read), 4096);
  files["/v2/pods/memory.stat"] = "anon_thp 7\nanon 96\nfile 2000\n";
  EXPECT_EQ(RoomForCache(read), 4000);
  files["/proc/self/cgroup"] += "4:memory:/etcd\n";
  files["/v1/etcd/memory.stat"] = "rss 1\ntotal_rss 192\n";
  EXPECT_EQ(RoomForCache(read), 8000);
  files["/proc/meminfo"] = "MemTotal: 100 kB\nMemAvailable:   2 kB\n";
  EXPECT_EQ(RoomForCache(read), 2048);
}

}  // namespace
}  // namespace base
