// A node without a keeper is set up by `init` on that node, so that one program decides what a
// keeper's files are. This says how `init` is called there, and with which keys and credentials.
// Pure functions, thread-safe; the tasks that they return block.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "engine/plan.h"
#include "protect/request.h"

namespace protect {

// Whether the kubelet or systemd runs a keeper there, or would.
bool HasKeeper(const engine::Node& node);
// Beside an API server that the kubelet runs, a keeper is a static pod; elsewhere it is a unit.
bool GetsPod(const engine::Node& node);
// The first node that has a keeper; null if none has.
const engine::Node* Sibling(const engine::Survey& survey);

// The node as it will be with a new keeper: how that is run, and where it listens.
engine::Node WithKeeper(const engine::Survey& survey, const Request& request, engine::Node node);

// A sibling's if it has one that another node can use, else that of the operator's machine.
absl::StatusOr<provision::StoreAccess> AccessOfNewKeepers(const engine::Survey& survey,
                                                          const Request& request);

// The command without its keys, for a node from WithKeeper().
std::vector<std::string> InitWords(const engine::Survey& survey, const Request& request,
                                   const provision::StoreAccess& access, const std::string& image,
                                   const engine::Node& node);

// Installs the unit if that is missing, writes the keys and `access`, runs `init`, and starts the
// daemon. `keys` are filled in before the tasks run.
std::vector<engine::Task> SetUpKeeper(const engine::Node& node, std::vector<std::string> init,
                                      const provision::StoreAccess& access,
                                      std::shared_ptr<const NewKeys> keys,
                                      const std::string& token);

}  // namespace protect
