// Text that others wrote, for a page. Pure function, thread-safe.
#pragma once

#include <string>
#include <string_view>

namespace text {

// As Escape (escape.h), and safe as an element's content or in a quoted attribute.
std::string EscapeHtml(std::string_view raw);

}  // namespace text
