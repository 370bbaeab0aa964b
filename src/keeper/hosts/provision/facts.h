// A job brings a host only what it lacks, and restarts only a keeper that needs it. These are the
// facts that say so, beyond what the engine reads of every host. Pure functions, thread-safe.
#pragma once

#include <string>

#include "engine/survey.h"

namespace provision {

// Exists from before a keeper's files or programs change until its daemon has been restarted.
inline constexpr char kRestartMark[] = "/run/engram-keeper.restart";

// Shell functions for a host:
//   daemons [CONFIG]   prints the process ids of the keeper's daemons
//   images ARGUMENTS   `ctr images`, on the kubelet's containerd
// The programs that a job has brought come first on the PATH.
std::string HostFunctions();

// For Where::facts. Every function of this library that takes a node needs them.
std::string FactsScript();

// The first value of a fact; empty if there is none.
std::string FactOf(const engine::Node& node, const std::string& name);

// Of `engram-keeper` on the host's PATH; empty if it has none.
std::string ProgramsVersion(const engine::Node& node);
// Whether that program is a system package's.
bool HasPackage(const engine::Node& node);

// Whether its daemon does not run, or was started before its files or programs were changed.
bool RestartIsDue(const engine::Node& node);

}  // namespace provision
