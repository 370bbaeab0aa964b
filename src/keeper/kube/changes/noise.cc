#include "changes/noise.h"

#include <algorithm>
#include <functional>
#include <span>
#include <string>

#include "base/wire.h"
#include "kube/compression.h"
#include "kube/metadata.h"
#include "kube/object.h"

namespace changes {
namespace {

constexpr std::string_view kHeartbeatPrefixes[] = {
    "/registry/events/", "/registry/leases/",           "/registry/masterleases/",
    "/registry/ranges/", "/registry/peerserverleases/", "/registry/leasecandidates/"};

constexpr std::string_view kControlledBuiltins[] = {"pods",
                                                    "replicasets",
                                                    "controllerrevisions",
                                                    "jobs",
                                                    "endpoints",
                                                    "endpointslices",
                                                    "ipaddresses",
                                                    "csinodes",
                                                    "csistoragecapacities",
                                                    "volumeattachments",
                                                    "resourceclaims",
                                                    "resourceslices",
                                                    "certificatesigningrequests",
                                                    "podcertificaterequests"};
// Custom resources of which there is one for each pod.
constexpr std::string_view kControlledCustom[] = {"ciliumendpoints", "ciliumendpointslices",
                                                  "ciliumidentities", "ipamhandles"};
// Controllers make these without naming themselves as the owner.
constexpr std::string_view kNeverStandalone[] = {
    "endpoints",         "ipaddresses",          "csinodes",
    "volumeattachments", "ciliumendpoints",      "ciliumidentities",
    "ipamhandles",       "ciliumendpointslices", "certificatesigningrequests"};

// Built-in resources whose protobuf field 3 is the status. In others, such as Secrets, it is data.
constexpr std::string_view kWithStatus[] = {"pods",
                                            "nodes",
                                            "namespaces",
                                            "services",
                                            "persistentvolumes",
                                            "persistentvolumeclaims",
                                            "replicationcontrollers",
                                            "resourcequotas",
                                            "deployments",
                                            "replicasets",
                                            "statefulsets",
                                            "daemonsets",
                                            "jobs",
                                            "cronjobs",
                                            "horizontalpodautoscalers",
                                            "poddisruptionbudgets",
                                            "ingresses",
                                            "flowschemas",
                                            "prioritylevelconfigurations",
                                            "validatingadmissionpolicies",
                                            "resourceclaims",
                                            "servicecidrs"};

constexpr std::string_view kProtobufMagic("k8s\0", 4);
// Field numbers of runtime.Unknown, of an object, of ObjectMeta and of OwnerReference.
constexpr uint32_t kRawField = 2;
constexpr uint32_t kMetadataField = 1, kStatusField = 3;
constexpr uint32_t kResourceVersionField = 6, kGenerationField = 7, kDeletionTimestampField = 9,
                   kAnnotationsField = 12, kOwnerReferencesField = 13, kManagedFieldsField = 17;
constexpr uint32_t kControllerField = 6;

bool Listed(std::span<const std::string_view> list, std::string_view name) {
  return std::find(list.begin(), list.end(), name) != list.end();
}

size_t HashBytes(std::string_view bytes) { return std::hash<std::string_view>()(bytes); }

void MixField(const base::wire::Reader& field, size_t* hash) {
  for (const size_t part : {size_t{field.field()}, field.varint(), HashBytes(field.bytes())}) {
    *hash = (*hash ^ part) * 0x9e3779b97f4a7c15 + 1;
  }
}

bool IsController(std::string_view owner_reference) {
  base::wire::Reader reader(owner_reference);
  while (reader.Next()) {
    if (reader.field() == kControllerField) return reader.varint() != 0;
  }
  return false;
}

// The key is the first field of a map's entry.
bool IsControllersEntry(std::string_view annotation) {
  base::wire::Reader reader(annotation);
  return reader.Next() && kube::IsControllerAnnotation(reader.bytes());
}

bool AddMetadata(std::string_view metadata, Traits* traits) {
  base::wire::Reader reader(metadata);
  while (reader.Next()) {
    const uint32_t field = reader.field();
    if (field == kResourceVersionField || field == kGenerationField) continue;
    if (field == kManagedFieldsField) continue;
    if (field == kAnnotationsField && IsControllersEntry(reader.bytes())) continue;
    if (field == kDeletionTimestampField) traits->terminating = true;
    if (field == kOwnerReferencesField && IsController(reader.bytes())) traits->standalone = false;
    MixField(reader, &traits->content);
  }
  return reader.ok();
}

std::optional<Traits> ProtobufTraits(std::string_view unknown, bool has_status) {
  std::string_view raw;
  base::wire::Reader outer(unknown);
  while (outer.Next()) {
    if (outer.field() == kRawField) raw = outer.bytes();
  }
  if (!outer.ok() || raw.empty()) return std::nullopt;

  Traits traits{.standalone = true};
  base::wire::Reader reader(raw);
  while (reader.Next()) {
    if (reader.field() == kMetadataField) {
      if (!AddMetadata(reader.bytes(), &traits)) return std::nullopt;
    } else if (reader.field() != kStatusField || !has_status) {
      MixField(reader, &traits.content);
    }
  }
  return reader.ok() ? std::optional(traits) : std::nullopt;
}

std::optional<Traits> JsonTraits(std::string_view plain) {
  absl::StatusOr<kube::Object> object = kube::Decode(plain);
  if (!object.ok()) return std::nullopt;
  nlohmann::json& json = object->json;

  Traits traits{.terminating = !kube::At(json, "metadata.deletionTimestamp").is_null(),
                .standalone = true};
  for (const nlohmann::json& owner : kube::ListAt(json, "metadata.ownerReferences")) {
    if (kube::At(owner, "controller") == true) traits.standalone = false;
  }
  for (const char* path :
       {"status", "metadata.managedFields", "metadata.resourceVersion", "metadata.generation"}) {
    kube::EraseAt(json, path);
  }
  nlohmann::json annotations;
  for (const auto& annotation : kube::At(json, "metadata.annotations").items()) {
    if (!kube::IsControllerAnnotation(annotation.key()))
      annotations[annotation.key()] = annotation.value();
  }
  kube::MemberAt(json, {"metadata", "annotations"}) = std::move(annotations);
  traits.content = HashBytes(json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace));
  return traits;
}

}  // namespace

Subject SubjectOf(std::string_view key) {
  if (key == "compact_rev_key") return {.churn = Churn::kHeartbeat};
  for (const std::string_view prefix : kHeartbeatPrefixes) {
    if (key.starts_with(prefix)) return {.churn = Churn::kHeartbeat};
  }

  Subject subject{.object = kube::ParseKey(key)};
  if (!subject.object.has_value()) return subject;
  const kube::ObjectKey& object = *subject.object;
  if (Listed(kControlledCustom, object.resource) ||
      (Listed(kControlledBuiltins, object.resource) &&
       kube::BuiltinResource(object.group, object.resource) != nullptr)) {
    subject.churn = Churn::kControlled;
  }
  return subject;
}

Traits TraitsOf(const kube::ObjectKey& object, std::string_view plain) {
  absl::StatusOr<std::string> decompressed;
  if (kube::IsCompressed(plain)) {
    decompressed = kube::Decompress(plain);
    if (decompressed.ok()) plain = *decompressed;
  }
  const std::optional<Traits> read = plain.starts_with(kProtobufMagic)
                                         ? ProtobufTraits(plain.substr(kProtobufMagic.size()),
                                                          Listed(kWithStatus, object.resource))
                                         : JsonTraits(plain);
  Traits traits = read.value_or(Traits{.content = HashBytes(plain)});
  if (Listed(kNeverStandalone, object.resource)) traits.standalone = false;
  return traits;
}

}  // namespace changes
