// The live cluster, object by object. Internal to this folder; blocking, thread-safe.
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/mutex.h"
#include "kube/names.h"
#include "undelete/api.h"
#include "undelete/plan.h"

namespace undelete {

// The field manager of an undelete's writes, until their fields are handed back.
inline constexpr const char* kOurManager = "engram-keeper-undelete";
inline constexpr const char* kAdmissionVersion = "admissionregistration.k8s.io/v1";

using Deadline = std::chrono::steady_clock::time_point;
inline Deadline After(base::Duration wait) { return std::chrono::steady_clock::now() + wait; }

// One object at one API version; without a name, a collection.
struct Target {
  kube::ObjectKey key;
  std::string api_version;

  static Target Of(const Step& step) { return {step.key, kube::TextAt(step.object, "apiVersion")}; }
};

// FailedPrecondition with the server's reason, from which the data of `sent`, if that is a Secret,
// is removed.
absl::Status Refusal(const Response& response, const Json& sent = nullptr);
// Whether a Refusal says that the user may make no such request, whatever it contains.
bool IsDenial(const absl::Status& refusal);
// Whether somebody else has changed or deleted the object since it was read.
inline bool IsStale(const Response& response) {
  return response.status == 409 || response.status == 404;
}

struct WriteOptions {
  bool protobuf = false;
  bool dry_run = false;
  std::string manager = kOurManager;
};

struct DeleteOptions {
  bool orphan = false;      // its dependents stay
  bool foreground = false;  // or else go before it does
  bool at_once = false;     // a pod's node is not waited for
  bool dry_run = false;
};

class Cluster {
 public:
  // `api` outlives it.
  explicit Cluster(Api& api) : api_(api) {}

  // Null if it does not exist.
  absl::StatusOr<Json> Get(const Target& target);
  // Reads it until `done` accepts it or the deadline has passed, and returns the last reading.
  absl::StatusOr<Json> Await(const Target& target, Deadline deadline,
                             absl::FunctionRef<bool(const Json&)> done);
  // Waits until a CRD serves its resources.
  absl::Status AwaitEstablished(const Target& crd);
  absl::StatusOr<std::vector<Json>> List(const Target& collection);
  // All that a namespace can contain, but for events and the API groups that are down.
  absl::StatusOr<std::vector<Target>> CollectionsIn(const std::string& ns);
  // Whether it has the admission API of Kubernetes 1.16 and later. A server without it may ignore
  // dryRun and carry the request out.
  absl::StatusOr<bool> HasAdmission();
  // From now on, its resources are addressed in a version that the live CRD serves.
  void NoteCrd(const Json& crd);

  absl::StatusOr<Response> Create(const Target& target, const Json& object,
                                  const WriteOptions& options);
  absl::StatusOr<Response> Update(const Target& target, const Json& object,
                                  const WriteOptions& options);
  // A merge patch that applies only while the object is still `live`; HTTP 409 otherwise.
  absl::StatusOr<Response> Patch(const Target& target, const Json& live, Json patch,
                                 const char* subresource = "");
  // HTTP 409 if it has another UID.
  absl::StatusOr<Response> DeleteObject(const Target& target, const std::string& uid,
                                        const DeleteOptions& options);
  // Removes the finalizers in the spec of a namespace, if it is still as given.
  absl::StatusOr<Response> Finalize(Json name_space);

 private:
  struct CustomVersions {
    std::vector<std::string> served;  // empty: unknown
    bool convertible = true;          // by changing the apiVersion alone
  };

  CustomVersions VersionsOfCustom(const kube::ObjectKey& key);
  // `target` in a version that the server has. An object may be stored in one that is not served,
  // or no longer.
  absl::StatusOr<Target> Served(const Target& target);
  absl::StatusOr<bool> Serves(const Target& target);
  absl::StatusOr<Response> Write(const char* method, const Target& target, Json object,
                                 const WriteOptions& options);

  Api& api_;
  base::Mutex mutex_;
  // API versions, by stored version and resource.
  std::map<std::string, std::string> served_ ABSL_GUARDED_BY(mutex_);
  std::map<std::string, CustomVersions> custom_ ABSL_GUARDED_BY(mutex_);  // by the CRD's name
};

}  // namespace undelete
