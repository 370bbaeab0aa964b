// Text as PowerShell redirects it. Pure functions, thread-safe.
#pragma once

#include <string>
#include <string_view>

namespace text {

// Whether the bytes begin with a UTF-16 byte order mark.
bool IsUtf16(std::string_view bytes);

// The text in UTF-8. Bytes that are not whole and valid UTF-16 with that mark come back as they
// are. It leaves no other copy in memory, so the text may be a secret.
std::string FromUtf16(std::string_view bytes);

}  // namespace text
