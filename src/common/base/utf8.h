// UTF-8 in text that others have written. Pure functions, thread-safe.
#pragma once

#include <cstddef>
#include <string_view>

namespace base {

// Bytes of the character that `text` begins with, 1 to 4; 0 if it begins with no valid one. `text`
// is not empty.
size_t Utf8Length(std::string_view text);

bool IsUtf8(std::string_view text);

}  // namespace base
