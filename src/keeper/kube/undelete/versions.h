// Which version of each object to restore. Pure; one thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "kube/names.h"
#include "kube/object.h"

namespace undelete {

using Json = nlohmann::json;

// One object as etcd held it.
struct Version {
  std::string value;
  int64_t revision = 0;        // at which it was written
  int64_t deletion_began = 0;  // 0: not within the revisions that were looked at
  int64_t removed = 0;         // the revision of its removal from etcd; 0 likewise
};
using Versions = std::map<kube::ObjectKey, Version>;

// Decrypts and decodes.
using Reader = std::function<absl::StatusOr<kube::Object>(const kube::ObjectKey&, const Version&,
                                                          const kube::DecodeOptions&)>;

// Whether it has a deletionTimestamp.
bool IsTerminating(const Json& object);
// The same for a stored value; false if that cannot be read. The record of a Helm release also
// counts while the release is being uninstalled.
bool IsTerminating(const Reader& read, const kube::ObjectKey& key, const Version& version);

// The namespace and the CRD whose deletion takes an object with it.
std::optional<kube::ObjectKey> NamespaceOf(const kube::ObjectKey& key);
std::optional<kube::ObjectKey> CrdOf(const kube::ObjectKey& key);

// Follows changes from a known state, and keeps of each object the last version from before its
// newest deletion began. A deletion begins when the object, its namespace or its CRD gets a
// deletionTimestamp, when Helm begins to uninstall it, or else when the object is removed.
class DeletionTracker {
 public:
  DeletionTracker(Versions state, Reader read);

  // In the order of revisions.
  void Put(const kube::ObjectKey& key, std::string_view value, int64_t revision);
  void Remove(const kube::ObjectKey& key, int64_t revision);

  // Deleted objects as described above, the others as they are now.
  Versions Finish() &&;

 private:
  bool UninstallWasAbandoned(const kube::ObjectKey& key, const Version& version) const;
  bool IsBeingDeleted(const std::optional<kube::ObjectKey>& key) const;

  Versions current_;  // deletion_began is set on those that are terminating
  Versions removed_;
  const Reader read_;
};

}  // namespace undelete
