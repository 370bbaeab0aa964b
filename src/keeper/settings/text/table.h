// Tables for a terminal. Pure functions, thread-safe.
#pragma once

#include <string>
#include <vector>

namespace text {

// Columns two blanks apart. Control characters are escaped.
std::string Table(const std::vector<std::vector<std::string>>& raw_rows);

}  // namespace text
