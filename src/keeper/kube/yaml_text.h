// Prints objects as kubectl does. Pure function, thread-safe.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>

namespace kube {

// Block-style YAML with sorted keys, which YAML 1.1 and 1.2 parsers read back as `json`. It holds
// no control character but line feeds, so it is safe on a terminal.
std::string ToYaml(const nlohmann::json& json);

}  // namespace kube
