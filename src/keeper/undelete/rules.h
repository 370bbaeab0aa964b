// What is special about restoring each kind of object. Pure functions, thread-safe.
#pragma once

#include <string>

#include "kube/names.h"
#include "undelete/versions.h"

namespace undelete {

inline bool IsVolume(const kube::ObjectKey& key) { return key.Is("", "persistentvolumes"); }
inline bool IsClaim(const kube::ObjectKey& key) { return key.Is("", "persistentvolumeclaims"); }

// Lower ranks are created first.
int RankOf(const kube::ObjectKey& key);

// Whether an owner's controller would replace the object by an empty or different one if it were
// missing. Such an object is created before its owner and linked to it afterwards.
bool HoldsData(const kube::ObjectKey& key);

// The owner reference with `controller: true`; null if there is none.
const Json& ControllerOf(const Json& object);

// Whether the cluster creates and deletes such objects by itself, so that they are restored only
// when they are asked for by name.
bool IsMadeByCluster(const kube::ObjectKey& key, const Json& object);
// Whether it is a Job or a Pod that has ended, and would run again.
bool HasFinished(const kube::ObjectKey& key, const Json& object);

// Removes the metadata that the API server assigns, and the status of built-in kinds.
void DropServerFields(const kube::ObjectKey& key, Json& object);
// Also removes what controllers assigned to the deleted object and must assign anew.
void PrepareForCreation(const kube::ObjectKey& key, Json& object);
// Makes a claim ask for a new volume.
void UnbindClaim(Json& claim);

// `backup`, with those fields of `live` that a revert leaves as they are.
Json RevertedObject(const kube::ObjectKey& key, Json backup, const Json& live);

}  // namespace undelete
