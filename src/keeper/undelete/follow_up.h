// The edits that a restored object needs besides its creation. Internal to this folder; pure
// functions, thread-safe. A patch is a JSON merge patch, and null if there is nothing to do.
#pragma once

#include <string>

#include "undelete/api.h"
#include "undelete/plan.h"

namespace undelete {

// Whether `live` carries kPendingAnnotation for this step.
bool IsPending(const Step& step, const Json& live);
// Whether the step has a status that may need a request of its own.
bool HasCustomStatus(const Step& step);

// Creation makes us the manager of every field, which would make the next server-side apply fail
// with conflicts. Returns the managedFields that undo this; null if they are not needed.
Json OriginalManagers(const Step& step, const Json& live);

// A controller creates the default service account of a new namespace at once. While nobody has
// touched it, it gets the settings of the deleted one.
Json DefaultAccountPatch(const Step& step, const Json& live);

// Removes from `service` the cluster IPs or ports that `refusal` says are taken, and names them:
// "cluster IP 10.0.0.7". Empty if it was refused for another reason.
std::string DropTakenAddresses(const Response& refusal, Json& service);

// The path of a field outside metadata and status in which `live` lacks the step's value; empty if
// there is none.
std::string FirstDifference(const Step& step, const Json& live);

}  // namespace undelete
