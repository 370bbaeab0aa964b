// The edits that a restored object needs besides its creation. Internal to this folder; pure
// functions, thread-safe. A patch is a JSON merge patch, and null if there is nothing to do.
#pragma once

#include <string>

#include "undelete/api.h"
#include "undelete/plan.h"

namespace undelete {

// Whether `live` carries kPendingAnnotation for this step.
bool IsPending(const Step& step, const Json& live);
// Whether it is created suspended, because its controller must not act before it has its status.
bool IsHeld(const Step& step);
// Whether a StatefulSet has the current revision that it had, or has no use for that any more.
bool HasItsRevision(const Step& step, const Json& live);
// Whether `live` still has to be given the step's status.
bool LacksStatus(const Step& step, const Json& live);

// A write makes its author the manager of the fields, so that the next server-side apply would fail
// with conflicts. Returns the field manager to create the object as: its own, if it had just one.
std::string CreatingManager(const Step& step);
// Whether `live`, which may be null, is what the creation of `sent` would have left.
bool IsAsCreated(const Step& step, const Json& sent, const Json& live);
// The managedFields that hand our fields back to their managers; null if they are not needed.
Json OriginalManagers(const Step& step, const Json& live);

// A controller creates the default service account of a new namespace at once. While nobody has
// touched it, it gets the settings of the deleted one.
Json DefaultAccountPatch(const Step& step, const Json& live);

// Removes from `service` the cluster IPs or ports that `refusal` says are taken, and names them:
// "cluster IP 10.0.0.7". Empty if it was refused for another reason.
std::string DropTakenAddresses(const Response& refusal, Json& service);

// "cluster IP 10.0.0.9, node port 30001": those that `service` has and `wanted` has not.
std::string NewAddresses(const Json& wanted, const Json& service);

// The path of a field outside metadata and status in which `live` lacks the step's value; empty if
// there is none.
std::string FirstDifference(const Step& step, const Json& live);

}  // namespace undelete
