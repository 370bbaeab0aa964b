// Without ssh, no host can be read. Equip() then has nothing to compare, so each member is taken to
// be set up as its bundle says, and to lack any file. A pure function, thread-safe.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "recover/plan.h"

namespace recover {

// What was typed; empty: not given.
struct HostFlags {
  std::string data_dir;
  std::string wal_dir;
  std::string owner;
};

struct Assumptions {
  std::vector<Bundle> bundles;          // one of each host
  std::vector<catalog::Member> listed;  // for their client URLs
  std::vector<std::string> endpoints;   // for those that no list or bundle has
  HostFlags flags;
};

// Gives each member its setup and its bundle, and the plan its steps. Directories come from the
// flags, else from the bundle, else /var/lib/etcd. InvalidArgument where a flag contradicts a
// static pod's manifest.
absl::Status Assume(const Assumptions& assumed, Plan* plan);

}  // namespace recover
