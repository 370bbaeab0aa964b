#include "kube/secrets.h"

#include <algorithm>
#include <string>
#include <vector>

#include "base/base64.h"
#include "kube/object.h"

namespace kube {
namespace {

// How the names of annotations begin whose writers put no data into them.
constexpr std::string_view kHarmlessAnnotations[] = {"kubernetes.io/service-account.",
                                                     "meta.helm.sh/", "helm.sh/",
                                                     "cert-manager.io/", "argocd.argoproj.io/"};

// Any other may hold the data of this version, or of an earlier or later one.
bool MayHoldData(std::string_view name, const nlohmann::json& annotation,
                 const nlohmann::json& secret) {
  constexpr size_t kHarmlessBytesMax = 64;
  constexpr size_t kTellingBytesMin = 4;
  const auto begins_it = [&](std::string_view start) { return name.starts_with(start); };
  if (!annotation.is_string() || std::ranges::none_of(kHarmlessAnnotations, begins_it)) return true;
  const auto& text = annotation.get_ref<const std::string&>();
  if (text.size() > kHarmlessBytesMax || text.starts_with('{')) return true;
  for (const nlohmann::json& value : At(secret, "data")) {
    if (!value.is_string()) continue;
    const std::string plain = base::DecodeBase64(value.get<std::string>()).value_or("");
    if (plain.size() >= kTellingBytesMin &&
        (text.find(plain) != std::string::npos ||
         text.find(value.get<std::string>()) != std::string::npos)) {
      return true;
    }
  }
  return false;
}

using Pointer = nlohmann::json::json_pointer;

void AddSensitive(const nlohmann::json& object, std::vector<Pointer>* places) {
  if (!IsSecret(object)) return;
  for (const char* section : {"data", "stringData"}) {
    const nlohmann::json& values = At(object, section);
    if (!values.is_object() && !values.is_null()) places->push_back(Pointer() / section);
    if (!values.is_object()) continue;
    for (auto value = values.begin(); value != values.end(); ++value) {
      places->push_back(Pointer() / section / value.key());
    }
  }
  const nlohmann::json& annotations = At(object, "metadata.annotations");
  if (!annotations.is_object()) return;
  for (auto value = annotations.begin(); value != annotations.end(); ++value) {
    if (MayHoldData(value.key(), *value, object)) {
      places->push_back(Pointer("/metadata/annotations") / value.key());
    }
  }
}

// nullptr if there is nothing at `place`.
nlohmann::json* MemberAt(nlohmann::json& json, const Pointer& place) {
  if (place.empty()) return &json;
  nlohmann::json* parent = MemberAt(json, place.parent_pointer());
  if (parent == nullptr) return nullptr;
  const auto member = parent->find(place.back());
  return member == parent->end() ? nullptr : &*member;
}

}  // namespace

bool IsSecret(const nlohmann::json& object) {
  return At(object, "kind") == "Secret" &&
         TextAt(object, "apiVersion").find('/') == std::string::npos;
}

bool HideSecrets(nlohmann::json& object) {
  nlohmann::json none;
  return HideSecrets(object, none);
}

bool HideSecrets(nlohmann::json& before, nlohmann::json& after) {
  std::vector<Pointer> places;
  AddSensitive(before, &places);
  AddSensitive(after, &places);

  // Every comparison comes before the first replacement: a place may be listed twice.
  std::vector<bool> differs;
  for (const Pointer& place : places) {
    const nlohmann::json* old_value = MemberAt(before, place);
    const nlohmann::json* new_value = MemberAt(after, place);
    differs.push_back(old_value != nullptr && new_value != nullptr && *old_value != *new_value);
  }
  for (size_t i = 0; i < places.size(); ++i) {
    if (nlohmann::json* value = MemberAt(before, places[i])) {
      *value = differs[i] ? "(hidden, before)" : "(hidden)";
    }
    if (nlohmann::json* value = MemberAt(after, places[i])) {
      *value = differs[i] ? "(hidden, after)" : "(hidden)";
    }
  }
  return !places.empty();
}

}  // namespace kube
