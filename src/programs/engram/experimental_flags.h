// The names that settings had up to etcd 3.6, which installers still pass. Each is an alias of a
// flag or a feature gate, and yields to that if both are given. Pure functions.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "flags.h"

namespace engram {

inline constexpr std::string_view kExperimentalPrefix = "experimental-";

// Appends the aliases to the flags that they stand for.
void AddExperimentalFlags(std::vector<Flag>* flags);
// What to use instead of an alias: "--flag" or "--feature-gates=Gate". Empty for other names.
std::string SuccessorOf(std::string_view flag);

}  // namespace engram
