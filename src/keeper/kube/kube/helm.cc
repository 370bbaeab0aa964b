#include "kube/helm.h"

#include <charconv>
#include <string_view>

#include "kube/metadata.h"
#include "kube/object.h"

namespace kube {

std::optional<ReleaseRecord> ParseReleaseRecord(const ObjectKey& key) {
  constexpr std::string_view kRecordPrefix = "sh.helm.release.v1.";
  if (!key.name.starts_with(kRecordPrefix) ||
      !(key.Is("", "secrets") || key.Is("", "configmaps"))) {
    return std::nullopt;
  }
  const std::string_view rest = std::string_view(key.name).substr(kRecordPrefix.size());
  const size_t dot = rest.rfind(".v");
  if (dot == std::string_view::npos || dot == 0) return std::nullopt;
  ReleaseRecord record{.release = {key.ns, std::string(rest.substr(0, dot))}};
  const char* end = rest.data() + rest.size();
  const auto parsed = std::from_chars(rest.data() + dot + 2, end, record.number);
  if (parsed.ec != std::errc() || parsed.ptr != end) return std::nullopt;
  return record;
}

std::string ReleaseStatus(const ObjectKey& key, const nlohmann::json& object) {
  return ParseReleaseRecord(key).has_value() ? LabelOf(object, "status") : "";
}

Release ReleaseOf(const ObjectKey& key, const nlohmann::json& object) {
  if (const auto record = ParseReleaseRecord(key)) return record->release;
  // Controllers copy annotations to what they make, as from a Deployment to its ReplicaSets.
  for (const nlohmann::json& owner : ListAt(object, "metadata.ownerReferences")) {
    if (At(owner, "controller") == true) return {};
  }
  return {AnnotationOf(object, kReleaseNamespaceAnnotation),
          AnnotationOf(object, "meta.helm.sh/release-name")};
}

}  // namespace kube
