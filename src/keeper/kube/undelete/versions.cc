#include "undelete/versions.h"

#include <utility>

#include "kube/helm.h"

namespace undelete {

bool IsTerminating(const Json& object) {
  return !kube::At(object, "metadata.deletionTimestamp").is_null();
}

bool IsTerminating(const Reader& read, const kube::ObjectKey& key, const Version& version) {
  const auto object = read(key, version, {.metadata_only = true});
  return object.ok() &&
         (IsTerminating(object->json) || kube::ReleaseStatus(key, object->json) == "uninstalling");
}

std::optional<kube::ObjectKey> NamespaceOf(const kube::ObjectKey& key) {
  if (key.ns.empty()) return std::nullopt;
  return kube::ObjectKey{.resource = "namespaces", .name = key.ns};
}

std::optional<kube::ObjectKey> CrdOf(const kube::ObjectKey& key) {
  if (key.group.empty() || kube::BuiltinResource(key.group, key.resource) != nullptr) {
    return std::nullopt;
  }
  return kube::ObjectKey{.group = "apiextensions.k8s.io",
                         .resource = "customresourcedefinitions",
                         .name = key.resource + "." + key.group};
}

DeletionTracker::DeletionTracker(Versions state, Reader read)
    : current_(std::move(state)), read_(std::move(read)) {}

bool DeletionTracker::IsBeingDeleted(const std::optional<kube::ObjectKey>& key) const {
  const auto found = key.has_value() ? current_.find(*key) : current_.end();
  return found != current_.end() && found->second.deletion_began != 0;
}

bool DeletionTracker::UninstallWasAbandoned(const kube::ObjectKey& key,
                                            const Version& version) const {
  if (!kube::ParseReleaseRecord(key).has_value()) return false;
  const auto record = read_(key, version, {.metadata_only = true});
  return record.ok() && !IsTerminating(record->json) &&
         !kube::ReleaseStatus(key, record->json).starts_with("uninstall");
}

void DeletionTracker::Put(const kube::ObjectKey& key, std::string_view value, int64_t revision) {
  Version version{.value = std::string(value), .revision = revision};
  const auto known = current_.find(key);
  if (known == current_.end()) {
    current_.emplace(key, std::move(version));
  } else if (known->second.deletion_began != 0) {
    if (UninstallWasAbandoned(key, version)) known->second = std::move(version);
  } else if (IsTerminating(read_, key, version)) {
    known->second.deletion_began = revision;
  } else if (!IsBeingDeleted(NamespaceOf(key)) && !IsBeingDeleted(CrdOf(key))) {
    known->second = std::move(version);
  }
}

void DeletionTracker::Remove(const kube::ObjectKey& key, int64_t revision) {
  const auto known = current_.find(key);
  if (known == current_.end()) return;
  Version version = std::move(known->second);
  current_.erase(known);
  if (version.deletion_began == 0) version.deletion_began = revision;
  version.removed = revision;

  // What a controller created again while its namespace was being emptied is not the original.
  if (IsBeingDeleted(NamespaceOf(key)) && removed_.contains(key)) {
    const int64_t began = current_.at(NamespaceOf(key).value_or(key)).deletion_began;
    if (removed_.at(key).removed > began) return;
  }
  removed_[key] = std::move(version);
}

Versions DeletionTracker::Finish() && {
  for (auto& [key, version] : current_) {
    if (version.deletion_began != 0 || !removed_.contains(key)) removed_[key] = std::move(version);
  }
  return std::move(removed_);
}

}  // namespace undelete
