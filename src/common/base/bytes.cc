#include "base/bytes.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

namespace base {

std::string ToHex(std::string_view bytes) {
  static constexpr char kDigits[] = "0123456789abcdef";
  std::string out(bytes.size() * 2, '0');
  char* next = out.data();
  for (const char c : bytes) {
    const auto b = static_cast<unsigned char>(c);
    *next++ = kDigits[b >> 4];
    *next++ = kDigits[b & 15];
  }
  return out;
}

std::string IdToHex(uint64_t id) { return fmt::format("{:x}", id); }

bool ParseHexId(std::string_view text, uint64_t* id) {
  if (text.empty() || text.size() > 16) return false;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), *id, 16);
  return error == std::errc() && end == text.data() + text.size();
}

bool ParseHex16(std::string_view text, uint64_t* value) {
  const auto is_digit = [](char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'); };
  return text.size() == 16 && std::all_of(text.begin(), text.end(), is_digit) &&
         ParseHexId(text, value);
}

}  // namespace base
