#include "kube/metadata.h"

#include <algorithm>

#include "kube/object.h"

namespace kube {
namespace {

constexpr std::string_view kControllerAnnotations[] = {
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
    "control-plane.alpha.kubernetes.io/leader",
    "autoscaling.alpha.kubernetes.io/conditions",
    "autoscaling.alpha.kubernetes.io/current-metrics",
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
    "volume.kubernetes.io/selected-node"};

std::string EntryOf(const nlohmann::json& map, const std::string& name) {
  const auto found = map.find(name);
  return found != map.end() && found->is_string() ? found->get<std::string>() : "";
}

}  // namespace

std::string LabelOf(const nlohmann::json& object, const char* name) {
  return EntryOf(At(object, "metadata.labels"), name);
}

std::string AnnotationOf(const nlohmann::json& object, const char* name) {
  return EntryOf(At(object, "metadata.annotations"), name);
}

int64_t NumberAt(const nlohmann::json& json, std::string_view path) {
  const nlohmann::json& value = At(json, path);
  const int64_t number = value.is_number_integer() ? value.get<int64_t>() : 0;
  return number >= INT32_MIN && number <= INT32_MAX ? number : 0;
}

nlohmann::json& MemberAt(nlohmann::json& json, std::initializer_list<const char*> path) {
  nlohmann::json* member = &json;
  for (const char* name : path) {
    if (!member->is_object()) *member = nlohmann::json::object();
    member = &(*member)[name];
  }
  return *member;
}

bool IsControllerAnnotation(std::string_view name) {
  return std::ranges::count(kControllerAnnotations, name) > 0;
}

bool Selects(const nlohmann::json& selector, const nlohmann::json& labels) {
  for (const auto& wanted : At(selector, "matchLabels").items()) {
    const auto label = labels.find(wanted.key());
    if (label == labels.end() || *label != wanted.value()) return false;
  }
  for (const nlohmann::json& term : ListAt(selector, "matchExpressions")) {
    const std::string how = TextAt(term, "operator");
    const nlohmann::json& values = ListAt(term, "values");
    const auto label = labels.find(TextAt(term, "key"));
    const bool found =
        label != labels.end() &&
        (!how.ends_with("In") || std::count(values.begin(), values.end(), *label) > 0);
    if (found != (how == "In" || how == "Exists")) return false;
  }
  return true;
}

}  // namespace kube
