#include "text/utf16.h"

#include <string.h>

#include <cstdint>
#include <locale>

namespace text {

bool IsUtf16(std::string_view bytes) {
  return bytes.starts_with("\xff\xfe") || bytes.starts_with("\xfe\xff");
}

// Not by iconv, which loads UTF-16 from a module that the image lacks.
std::string FromUtf16(std::string_view bytes) {
  if (!IsUtf16(bytes) || bytes.size() % 2 != 0) return std::string(bytes);
  const size_t high = bytes[0] == '\xfe' ? 0 : 1;
  std::u16string units(bytes.size() / 2 - 1, u'\0');
  for (size_t i = 0; i < units.size(); ++i) {
    units[i] = static_cast<char16_t>(static_cast<uint8_t>(bytes[2 * i + 2 + high]) << 8 |
                                     static_cast<uint8_t>(bytes[2 * i + 3 - high]));
  }
  std::u8string utf8(3 * units.size(), u8'\0');
  std::mbstate_t state{};
  const char16_t* read = nullptr;
  char8_t* written = nullptr;
  std::use_facet<std::codecvt<char16_t, char8_t, std::mbstate_t>>(std::locale::classic())
      .out(state, units.data(), units.data() + units.size(), read, utf8.data(),
           utf8.data() + utf8.size(), written);
  std::string result =
      read == units.data() + units.size() ? std::string(utf8.data(), written) : std::string(bytes);
  ::explicit_bzero(units.data(), 2 * units.size());
  ::explicit_bzero(utf8.data(), utf8.size());
  return result;
}

}  // namespace text
