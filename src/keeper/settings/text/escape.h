// Makes text that others wrote (keys, notes, paths) safe to print. Pure functions, thread-safe.
#pragma once

#include <string>
#include <string_view>

namespace text {

// One line that a terminal shows and does not obey: control characters, bidirectional overrides and
// bytes that are not UTF-8 become \n, \t, \r or \xNN. Backslashes stay, so escaping twice changes
// nothing.
std::string Escape(std::string_view raw);

// The same for a whole message: line feeds stay.
std::string EscapeLines(std::string_view raw);

// Serialized JSON with the same meaning, in which the characters above are \uNNNN.
std::string EscapeJson(std::string_view json);

// One word of a shell command that stands for exactly `raw`. Plain words stay as they are. What
// Escape would change is written as $'...', which bash, zsh, ksh and BusyBox read.
std::string ShellQuote(std::string_view raw);

}  // namespace text
