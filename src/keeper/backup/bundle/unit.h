// The settings of a member under Engram's unit, read as systemd reads an EnvironmentFile. Pure
// functions, thread-safe.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "bundle/static_pods.h"

namespace bundle {

inline constexpr char kUnitSettings[] = "/etc/engram/engram.env";
inline constexpr char kUnitUser[] = "engram";

struct Assignment {
  std::string name, value;
  size_t begin = 0, end = 0;  // of its lines in the text
};
// In order; the last of a name counts. Lines without a '=' are ignored.
std::vector<Assignment> ParseEnvironmentFile(std::string_view text);

// The settings as the flags that they stand for.
StaticPod PodOfUnit(std::string_view settings);

}  // namespace bundle
