// Paths as /proc/self/mountinfo and /etc/fstab write them.
#pragma once

#include <string>
#include <string_view>

namespace base {

// A backslash and three octal digits stand for one byte, such as a blank.
std::string UnescapeMountPath(std::string_view text);

}  // namespace base
