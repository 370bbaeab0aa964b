// Entries and alarms in words, and the commands that undo them. Pure functions, thread-safe. Words
// are not escaped for any output; commands are quoted for a shell.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "changes/fold.h"

namespace changes {

// What a suggested command needs in order to find the same backups.
struct CommandTarget {
  std::string cluster;
  std::vector<std::string> flags;  // unquoted
  std::string kubeconfig = {};     // for `undelete`; may be empty
};

// "engram-keeper VERB CLUSTER ARGUMENTS FLAGS"; `arguments` are quoted already.
std::string CommandLine(const CommandTarget& target, std::string_view verb,
                        std::string_view arguments);

// "deployment/api -n pay", or the key itself if it holds no Kubernetes object.
std::string NameOf(std::string_view key);
// "namespace/shop and 214 objects in it (31 Secrets, 6 Deployments, 2 PVCs, ...)".
std::string WhatOf(const Entry& entry);

// Brings back one object as it was at `revision`; 0: as it was before its newest deletion.
std::string UndeleteCommand(const CommandTarget& target, std::string_view key, int64_t revision);
// Brings back what was deleted in a range of revisions; `ns` may be empty.
std::string UndeleteRangeCommand(const CommandTarget& target, const catalog::Range& revisions,
                                 const std::string& ns);
// The same for the contents of a namespace or the resources of a CRD, and for that itself.
std::string UndeleteHeadRangeCommand(const CommandTarget& target, const catalog::Range& revisions,
                                     const kube::ObjectKey& head);
// Prints keys that are no Kubernetes objects as they were at `revision`; `prefix` may be empty.
std::string ExportCommand(const CommandTarget& target, int64_t revision, std::string_view prefix);
// The one of these that fits. Empty for a creation.
std::string UndoCommand(const CommandTarget& target, const Entry& entry);

}  // namespace changes
