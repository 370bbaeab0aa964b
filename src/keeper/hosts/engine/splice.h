// A configuration file is its owner's text, with their comments, order and quotes. A job changes
// only the lines of the values that it changes. Pure, thread-safe.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>

namespace engine {

// YAML that reads as `document`, with every line of `text` that still holds. A comment at the end
// of a line goes only with that line. Where lines cannot be exchanged, as with aliases, the
// document is written anew below the comments.
std::string SplicedYaml(const nlohmann::json& document, std::string_view text);

}  // namespace engine
