// What differs between two versions of an object, for people. Pure functions, thread-safe. They
// show what they are given: call HideSecrets(before, after) first.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

namespace kube {

struct FieldChange {
  // "spec.template.spec.containers[api].image". List items go by name or type where they have one.
  std::string path;
  // Strings as they are, anything else as JSON. Nothing: the field was or is absent.
  std::optional<std::string> before;
  std::optional<std::string> after;

  bool InStatus() const;
  // The status, or an annotation with which Kubernetes keeps track of its work.
  bool IsRoutine() const;
};

// The fields that differ, without resourceVersion, generation and managedFields.
std::vector<FieldChange> Compare(const nlohmann::json& before, const nlohmann::json& after);

// One short, escaped line: "image api:1.41 -> api:1.42, replicas 2 -> 3 (and 4 more)". Routine
// changes and those of last-applied-configuration are named only if there are no others.
std::string Summary(const std::vector<FieldChange>& changes);

// The hunks ("@@ -1,4 +1,4 @@" and their lines) of a unified diff of the two as YAML, without
// resourceVersion and managedFields. Null stands for an object that does not exist. Empty if
// nothing differs.
std::string UnifiedDiff(const nlohmann::json& before, const nlohmann::json& after);

}  // namespace kube
