// Converts between objects and YAML as kubectl does. Pure functions, thread-safe.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>

#include "yaml/yaml.h"

namespace kube {

// Block-style YAML with sorted keys, which YAML 1.1 and 1.2 parsers read back as `json`. It holds
// no control character but line feeds, so it is safe on a terminal.
std::string ToYaml(const nlohmann::json& json);

// Scalars without quotes become booleans and numbers where they can. A file mode such as 0644 is
// octal.
nlohmann::json FromYaml(const yaml::Value& value);

}  // namespace kube
