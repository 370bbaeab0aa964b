// Addresses as people type them, made canonical. Pure functions, thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace config {

// "SCHEME://REST" with the scheme in lower case, `scheme` where there is none, and no slash at the
// end. Whether it is a URL is not checked.
std::string WithScheme(std::string_view typed, std::string_view scheme);

// The entries of "a,b" or "a, b"; empty ones are left out.
std::vector<std::string> SplitAtCommas(std::string_view typed);

// Without slashes at its ends.
std::string WithoutOuterSlashes(std::string_view prefix);

}  // namespace config
