// The one name that a start and src/replace have to agree on.
#pragma once

#include <string_view>

namespace member {

// The folder in the data directory that holds autopilot's journal and the files of earlier ids.
inline constexpr std::string_view kReplacedDirName = "replaced";

}  // namespace member
