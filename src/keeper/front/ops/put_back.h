// Stores that were put back from a copy are consistent in themselves. Only the state directory
// knows that they had more. Blocking; any thread.
#pragma once

#include <map>
#include <string>

#include "catalog/inventory.h"
#include "ops/backups.h"
#include "ops/context.h"

namespace ops {

// By timeline, the last object that this host stored, if no store has it or its record any more.
// Writes nothing. Once the host's log is in the stores again, the object is simply a missing one.
std::map<catalog::Timeline, std::string> ForgottenObjects(const Context& context,
                                                          const Backups& backups);

}  // namespace ops
