// A kit has one cluster of each name. With a second one it would take the backups of both for those
// of one, or lose sight of the first, and a theft would replace the keys of only one. Blocking.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "config/config.h"
#include "repository/setup.h"

namespace ops {

// What holds for a store whose contents this machine cannot know.
enum class IfUnknown {
  kLost,   // on a node: that is the usual reason to give another store
  kInUse,  // elsewhere: the nodes may reach it, and a folder may be theirs
};

// For a cluster that is set up in other stores than the `earlier` ones, which `kit` has for its
// name. Fails with kUnsafe if one of those has its backups; a set-up that failed has left none.
absl::Status CheckNoNamesake(repository::Environment env, const std::string& kit,
                             const std::string& name, const std::vector<config::Store>& earlier,
                             IfUnknown if_unknown);

}  // namespace ops
