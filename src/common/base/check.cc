#include "base/check.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <cstdlib>

#include "base/standard_streams.h"

namespace base {

void CheckFailed(const char* file, int line, const char* condition, std::string_view detail) {
  std::array<char, PIPE_BUF> text{};
  std::snprintf(text.data(), text.size(), "CHECK failed: %s%s%.*s%s at %s:%d\n", condition,
                detail.empty() ? "" : " (",
                static_cast<int>(std::min(detail.size(), text.size() / 2)), detail.data(),
                detail.empty() ? "" : ")", file, line);
  WriteLastWords(text.data());
  std::abort();
}

}  // namespace base
