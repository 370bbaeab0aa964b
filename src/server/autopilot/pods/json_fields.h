// Reads fields of Kubernetes' JSON, whatever its shape. Pure functions.
#pragma once

#include <initializer_list>
#include <nlohmann/json.hpp>
#include <string>

namespace pods {

// Null if there is no such field.
inline const nlohmann::json* FieldAt(const nlohmann::json& json,
                                     std::initializer_list<const char*> path) {
  const nlohmann::json* at = &json;
  for (const char* key : path) {
    if (!at->is_object() || !at->contains(key)) return nullptr;
    at = &(*at)[key];
  }
  return at;
}

// Empty if there is no such string.
inline std::string TextAt(const nlohmann::json& json, std::initializer_list<const char*> path) {
  const nlohmann::json* const at = FieldAt(json, path);
  return at != nullptr && at->is_string() ? at->get<std::string>() : "";
}

}  // namespace pods
