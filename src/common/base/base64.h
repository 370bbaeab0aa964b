// Base64, decoded as leniently as Go does: line ends and stray bits in the last digit are ignored.
// Pure functions, thread-safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace base {

struct Base64Form {
  bool url = false;  // '-' and '_' in place of '+' and '/'
  bool padded = true;
};
inline constexpr Base64Form kBase64Unpadded{.url = false, .padded = false};
inline constexpr Base64Form kBase64Jwt{.url = true, .padded = false};

std::string EncodeBase64(std::string_view bytes, Base64Form form = {});
std::optional<std::string> DecodeBase64(std::string_view text, Base64Form form = {});

}  // namespace base
