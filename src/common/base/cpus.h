// How many CPUs this process may use. Thread-safe.
#pragma once

#include <optional>

#include "base/cgroup.h"

namespace base {

inline constexpr unsigned kCpusMax = 32;

// $GOMAXPROCS if that is a positive number, as with etcd. Otherwise the CPUs of the affinity mask,
// or the cgroup's quota rounded up if that is less. From 1 to kCpusMax; determined once.
unsigned UsableCpus();

// The lowest CPU quota of this process's cgroup and its ancestors, in CPUs.
std::optional<double> CgroupCpuQuota(FileReader read);

}  // namespace base
