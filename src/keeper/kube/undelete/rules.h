// What is special about restoring each kind of object. Pure functions, thread-safe.
#pragma once

#include <initializer_list>
#include <string>

#include "kube/names.h"
#include "kube/object.h"
#include "undelete/versions.h"

namespace undelete {

inline bool IsVolume(const kube::ObjectKey& key) { return key.Is("", "persistentvolumes"); }
inline bool IsClaim(const kube::ObjectKey& key) { return key.Is("", "persistentvolumeclaims"); }
inline bool IsPod(const kube::ObjectKey& key) { return key.Is("", "pods"); }
inline bool IsJob(const kube::ObjectKey& key) { return key.Is("batch", "jobs"); }
inline bool IsQuota(const kube::ObjectKey& key) { return key.Is("", "resourcequotas"); }
inline bool IsHeadless(const Json& service) {
  return kube::At(service, "spec.clusterIP") == "None";
}
// Whether deleting it can destroy data that is not in etcd.
inline bool GuardsStorage(const kube::ObjectKey& key) {
  return IsVolume(key) || IsClaim(key) || key.IsNamespace() || key.IsCrd();
}

// Lower ranks are created first.
int RankOf(const kube::ObjectKey& key);
inline constexpr int kLastRank = 15;

// Whether an owner's controller would replace the object by an empty or different one if it were
// missing.
bool HoldsData(const kube::ObjectKey& key);
// Whether it is created before its owner, and linked to it afterwards.
bool PrecedesOwner(const kube::ObjectKey& key, const Json& object);

// The owner reference with `controller: true`; null if there is none.
const Json& ControllerOf(const Json& object);
// Whether its status has that condition as True.
bool HasCondition(const Json& object, const char* type);

// Whether the cluster creates and deletes such objects by itself, so that they are restored only
// when they are asked for by name, or as the parts of a workload.
bool IsMadeByCluster(const kube::ObjectKey& key, const Json& object);
// Whether it is a Job or a Pod that has ended, and would run again.
bool HasFinished(const kube::ObjectKey& key, const Json& object);

// Removes members whose names may have dots, from the map at `path`.
void EraseNames(Json& object, std::initializer_list<const char*> path,
                std::initializer_list<const char*> names);
// Removes the metadata that the API server assigns, and the status of built-in kinds.
void DropServerFields(const kube::ObjectKey& key, Json& object);
// Also removes what controllers assigned to the deleted object and must assign anew.
void PrepareForCreation(const kube::ObjectKey& key, Json& object);
// Makes a claim ask for a new volume.
void UnbindClaim(Json& claim);

// A token names the UID of its service account, and its controller deletes it if that differs.
inline constexpr const char* kAccountUidAnnotation = "kubernetes.io/service-account.uid";
// Makes a Secret ask for a new token.
void DropToken(Json& secret);
std::string NewTokenWarning(const kube::ObjectKey& secret);

}  // namespace undelete
