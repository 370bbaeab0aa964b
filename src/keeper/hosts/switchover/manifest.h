// A member's static pod, for another server. A move changes more than the image: etcd refuses
// Engram's flags, Engram needs a cluster record, and the way back needs the name of etcd's image,
// which the manifest keeps as an annotation. Pure functions, thread-safe.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "switchover/server.h"

namespace switchover {

inline constexpr char kEtcdImageAnnotation[] = "engram-keeper/etcd-image";
inline constexpr char kOwnFlagPrefix[] = "engram-";
inline constexpr char kRecordFlag[] = "engram-cluster-record";

struct Pod {
  std::string text;
  std::string image;
  std::string etcd_image;            // that it has, or had before Engram's; may be empty
  std::vector<std::string> command;  // without the flags that name the pod's variables
  std::string record;                // the value of kRecordFlag; may be empty
  std::string logs;                  // a pattern of the shell for its server's logs on the host
  bool always_pulls = false;
};
// InvalidArgument unless one container's command is etcd or engram itself.
absl::StatusOr<Pod> ParsePod(const std::string& manifest);

struct MovedPod {
  Pod pod;                           // with the same text if nothing had to change
  std::vector<std::string> dropped;  // Engram's own flags and variables, but for the record
};
// A pod that comes from etcd gets a cluster record beside its certificates, if it can write there.
// Errors as ParsePod's.
absl::StatusOr<MovedPod> MovePod(const std::string& manifest, const ImageName& image);

}  // namespace switchover
