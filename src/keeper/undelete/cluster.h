// The live cluster, object by object. Internal to this folder; blocking, thread-safe.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "absl/status/statusor.h"
#include "kube/names.h"
#include "undelete/api.h"
#include "undelete/execute.h"

namespace undelete {

// The field manager of the objects that an undelete creates.
inline constexpr const char* kCreatingManager = "engram-keeper-undelete";

// One object at one API version.
struct Target {
  kube::ObjectKey key;
  std::string api_version;

  static Target Of(const Step& step) { return {step.key, kube::TextAt(step.object, "apiVersion")}; }
};

// FailedPrecondition with the server's reason, from which the data of `sent`, if that is a Secret,
// is removed.
absl::Status Refusal(const Response& response, const Json& sent = nullptr);

class Cluster {
 public:
  // Both arguments outlive it.
  Cluster(Api& api, const ExecuteOptions& options) : api_(api), options_(options) {}

  // Null if it does not exist.
  absl::StatusOr<Json> Get(const Target& target);
  // The same, but waits while it is terminating; DeadlineExceeded if that takes too long. In a dry
  // run a terminating object counts as gone.
  absl::StatusOr<Json> GetSettled(const Target& target);
  // Waits until a CRD serves its resources.
  absl::Status AwaitEstablished(const Target& crd);

  absl::StatusOr<Response> Create(const Target& target, const Json& object, bool protobuf);
  absl::StatusOr<Response> Replace(const Target& target, const Json& object, bool protobuf);
  // A merge patch that applies only while the object is still `live`; HTTP 409 otherwise.
  absl::StatusOr<Response> Patch(const Target& target, const Json& live, Json patch,
                                 const char* subresource = "");

 private:
  // `target` in a version that the server has. A built-in kind may be stored in a beta version that
  // is not served, or no longer.
  absl::StatusOr<Target> Served(const Target& target);
  absl::StatusOr<bool> Serves(const Target& target);
  absl::StatusOr<Response> Write(const char* method, const Target& target, Json object,
                                 bool protobuf);
  // When waiting for deletions ends. It begins with the first call.
  std::chrono::steady_clock::time_point BeginWaiting(const Target& target, const Json& live);

  Api& api_;
  const ExecuteOptions& options_;
  std::mutex mutex_;  // guards what follows
  std::optional<std::chrono::steady_clock::time_point> wait_until_;
  std::set<kube::ObjectKey> awaited_;
  std::map<std::string, std::string> served_;  // API versions, by stored version and resource
};

}  // namespace undelete
