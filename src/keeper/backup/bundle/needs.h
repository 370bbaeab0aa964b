// The one account of the files that a host's member and control plane need, for `init`, bundles,
// their check, drills and `recover`. Thread-safe.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bundle/contents.h"
#include "bundle/static_pods.h"

namespace bundle {

// The control plane's static pods, and Engram's unit unless one of them is a member. `root` is
// before each of the host's paths in `contents`: "" or a folder.
std::vector<StaticPod> ProgramsOf(const Contents& contents, const std::string& root = "");

struct Need {
  std::string path;    // on the host, with `root`
  std::string flag;    // that names it
  bool direct = true;  // false: the flag names a file that names it
};
// The files without which the program does not start, whether or not `contents` has them.
std::vector<Need> NeedsOf(const StaticPod& program, const Contents& contents,
                          const std::string& root = "");

// `paths`, and each other file of this machine that the programs among them need. Errors as Take's.
absl::StatusOr<std::vector<std::string>> WithNeededFiles(std::vector<std::string> paths,
                                                         const std::string& root = "");

// What is bundled for a configuration's `bundle.paths`. If they have keeper.yaml, as `init` writes
// them, they are to rebuild the whole host: WithNeededFiles(). Others may omit keys on purpose.
absl::StatusOr<std::vector<std::string>> PathsToBundle(const std::vector<std::string>& configured);

// Of the member whose static pod or unit's settings are among these paths of this machine. Only one
// that may serve one of `endpoints` counts. Empty: there is none or several, or they cannot be
// read.
std::string MemberDataDir(const std::vector<std::string>& paths,
                          const std::vector<std::string>& endpoints);

struct MemberHost {
  std::string peer_urls;           // of its member, as the flag has them; empty: it has none
  std::vector<std::string> paths;  // that a bundle should hold
};
// Of this machine, if it has no API server: a member under Engram's unit, or kubeadm's external
// etcd.
absl::StatusOr<MemberHost> FindMemberHost(const std::string& root);

}  // namespace bundle
