// How many CPUs and how much memory this process may use. Thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/functional/function_ref.h"

namespace base {

inline constexpr unsigned kCpusMax = 32;

// $GOMAXPROCS if that is a positive number, as with etcd. Otherwise the CPUs of the affinity mask,
// or the cgroup's quota rounded up if that is less. From 1 to kCpusMax; determined once.
unsigned UsableCpus();

// The lowest CPU quota of this process's cgroup and its ancestors, in CPUs, for cgroup v1 or v2.
// `read` returns a file's contents, or "" if it cannot be read.
std::optional<double> CgroupCpuQuota(absl::FunctionRef<std::string(const std::string&)> read);

// The bytes that the heaps of all processes leave for the page cache, on the machine and under the
// limits of those cgroups.
std::optional<double> RoomForCache(absl::FunctionRef<std::string(const std::string&)> read);
// The same for this process; very large if it is unknown.
uint64_t RoomForCacheBytes();

}  // namespace base
