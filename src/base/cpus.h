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
// The same for its memory limit, in bytes.
std::optional<double> CgroupMemoryLimit(absl::FunctionRef<std::string(const std::string&)> read);

// The machine's memory, or the cgroup's limit if that is less. Reads files.
uint64_t UsableMemoryBytes();

}  // namespace base
