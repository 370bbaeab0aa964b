// "--to engram" names no image and no program. This works out what it means for a cluster, from the
// operator's files and from what the hosts run or once ran, and what has to change on each host.
// Pure functions, thread-safe.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "engine/survey.h"
#include "provision/release.h"
#include "switchover/manifest.h"
#include "switchover/seen.h"
#include "switchover/server.h"

namespace switchover {

struct Request {
  std::string cluster;
  bool to_etcd = false;
  bool names_release = false;  // only then may the members go back to an earlier one
  // The version is empty if the operator has named none, and has no files. With `to_etcd`, only
  // the image counts.
  provision::Release release;
};

// What makes one member run the target.
struct Change {
  const engine::Node* node = nullptr;
  std::optional<Pod> pod;  // as it will be; nothing for a unit
  std::string program;     // that the unit will run
  // Of the manifest, or of the unit's drop-in. Empty: the drop-in goes. Nothing: it is as needed.
  std::optional<std::string> definition;
  bool relinks = false;        // kServerLink is to lead to `program`
  bool needs_tarball = false;  // `program` is in it
  std::vector<std::string> warnings;
};

struct Target {
  Server server;
  std::optional<provision::Image> image;  // if a member or a keeper is a pod, and may need it
  std::string etcd_image;       // that the pods have, or had before Engram's; may be empty
  std::vector<Change> changes;  // one for each node, in their order
};

// Why this program cannot change that node's member; empty if it can.
std::string WhyOnlyByHand(const engine::Node& node);

// Requires that it can change every node. The result refers to the survey. Errors are one line.
absl::StatusOr<Target> ChooseTarget(const Request& request, const engine::Survey& survey,
                                    const Seen& seen);

}  // namespace switchover
