#include "base/mount_path.h"

#include <charconv>
#include <cstdint>

namespace base {

std::string UnescapeMountPath(std::string_view text) {
  std::string path;
  while (!text.empty()) {
    uint8_t byte = 0;
    const bool escaped = text.size() >= 4 && text[0] == '\\' &&
                         std::from_chars(&text[1], text.data() + 4, byte, 8) ==
                             std::from_chars_result{text.data() + 4, std::errc()};
    path += escaped ? static_cast<char>(byte) : text[0];
    text.remove_prefix(escaped ? 4 : 1);
  }
  return path;
}

}  // namespace base
