// Labels, annotations and other fields that most objects have. Pure functions, thread-safe. None
// throws, whatever the shape of the JSON.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

namespace kube {

// Empty if there is none.
std::string LabelOf(const nlohmann::json& object, const char* name);
std::string AnnotationOf(const nlohmann::json& object, const char* name);
// The integer at a path; 0 where there is none or it exceeds 32 bits.
int64_t NumberAt(const nlohmann::json& json, std::string_view path);
// The member at a path, for writing. Whatever on the way is not a map becomes one.
nlohmann::json& MemberAt(nlohmann::json& json, std::initializer_list<const char*> path);

// Whether Kubernetes itself writes this annotation, to keep track of its work.
bool IsControllerAnnotation(std::string_view name);

// Whether a LabelSelector, as objects hold it, selects these labels. Null selects everything.
bool Selects(const nlohmann::json& selector, const nlohmann::json& labels);

}  // namespace kube
