// What a revert writes. It undoes what people and their tools did, and keeps what controllers,
// autoscalers and elections have decided since. Pure functions, thread-safe.
#pragma once

#include <string>

#include "kube/names.h"
#include "undelete/versions.h"

namespace undelete {

// `backup`, with those fields of `live` that a revert leaves as they are.
Json RevertedObject(const kube::ObjectKey& key, Json backup, const Json& live);
// Whether reverting `newer` to `older` would change nothing.
bool HaveSameSettings(const kube::ObjectKey& key, const Json& older, const Json& newer);
// Empty unless writing `reverted` deletes the claims of a StatefulSet.
std::string ScalingWarning(const kube::ObjectKey& key, const Json& live, const Json& reverted);

}  // namespace undelete
