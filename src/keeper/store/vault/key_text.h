// Files with keys and passwords as editors and shells save them. Pure functions, thread-safe.
#pragma once

#include <string_view>

#include "vault/secret.h"

namespace vault {

// text::FromUtf16() of a secret.
Secret AsUtf8(std::string_view bytes);

// Without white space, no-break spaces and byte order marks at its ends.
std::string_view Trimmed(std::string_view text);
// Without one pair of single or double quotes around it.
std::string_view Unquoted(std::string_view text);
// Removes the first line from `text` and returns it trimmed. Lines end with LF, CRLF or CR.
std::string_view TakeLine(std::string_view* text);

}  // namespace vault
