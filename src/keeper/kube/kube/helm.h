// What Helm leaves in a cluster. Pure functions, thread-safe.
//
// Each revision of a release has a record: a Secret or ConfigMap "sh.helm.release.v1.NAME.vN" whose
// label `status` says whether it is deployed, superseded, being uninstalled and so on.
#pragma once

#include <compare>
#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>

#include "kube/names.h"

namespace kube {

inline constexpr const char* kReleaseNamespaceAnnotation = "meta.helm.sh/release-namespace";

struct Release {
  std::string ns;
  std::string name;  // empty: none
  friend auto operator<=>(const Release&, const Release&) = default;
};

struct ReleaseRecord {
  Release release;
  int64_t number = 0;
};
std::optional<ReleaseRecord> ParseReleaseRecord(const ObjectKey& key);
// Empty if the object is no record.
std::string ReleaseStatus(const ObjectKey& key, const nlohmann::json& object);

// The release that an object is a record or a manifest of.
Release ReleaseOf(const ObjectKey& key, const nlohmann::json& object);

}  // namespace kube
