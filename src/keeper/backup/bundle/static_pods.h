// The static pod manifests in a bundle. Pure functions, thread-safe.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"

namespace bundle {

// One container of a manifest.
struct StaticPod {
  std::string path;     // of the manifest on its host, absolute
  std::string program;  // "etcd", "engram" or "kube-..."; empty: no part of the control plane
  std::string image;
  std::string run_as;                                      // "uid" or "uid:gid"; empty: not stated
  std::vector<std::pair<std::string, std::string>> flags;  // names without dashes, in order
  std::map<std::string, std::string> mounts;               // host paths by container path
  bool is_keeper = false;

  bool IsEtcd() const { return program == "etcd" || program == "engram"; }
  bool IsKubernetes() const { return program.starts_with("kube-"); }
  // A container knows its user by number, whatever the host calls it.
  bool RunsAsUser() const { return !run_as.empty() && !run_as.starts_with('0'); }
  // The last value of a flag; empty: none.
  std::string Flag(std::string_view name) const;
  // Where a path in the container is on the host; the same where no volume says otherwise.
  std::string HostPath(const std::string& path_in_container) const;
};

// A runbook stops the control plane by moving its manifests to a folder with this suffix.
inline constexpr std::string_view kStoppedSuffix = ".stopped";

class Contents;
// Those in a folder named "manifests" or "manifests.stopped", if there are any, since copies
// elsewhere are not in use.
// Names that begin with a dot are passed over, as the kubelet does.
std::vector<StaticPod> StaticPodsOf(const Contents& contents);
// Fails only where the tar cannot be read.
absl::StatusOr<std::vector<StaticPod>> StaticPodsOf(std::string_view tar);

}  // namespace bundle
