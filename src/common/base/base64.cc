#include "base/base64.h"

#include <array>
#include <cstdint>

namespace base {
namespace {

struct Base64Alphabet {
  explicit constexpr Base64Alphabet(std::string_view characters) : digits(characters) {
    values.fill(-1);
    for (size_t i = 0; i < 64; ++i)
      values[static_cast<uint8_t>(digits[i])] = static_cast<int8_t>(i);
  }
  std::string_view digits;
  std::array<int8_t, 256> values{};  // -1: no digit
};

constexpr Base64Alphabet kStandardAlphabet(
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/");
constexpr Base64Alphabet kUrlAlphabet(
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_");

}  // namespace

std::string EncodeBase64(std::string_view bytes, Base64Form form) {
  const std::string_view digits = (form.url ? kUrlAlphabet : kStandardAlphabet).digits;
  std::string text;
  text.reserve((bytes.size() + 2) / 3 * 4);
  uint32_t bits = 0;
  int bit_count = 0;
  for (const char c : bytes) {
    bits = bits << 8 | static_cast<uint8_t>(c);
    for (bit_count += 8; bit_count >= 6; bit_count -= 6) {
      text.push_back(digits[bits >> (bit_count - 6) & 63]);
    }
  }
  if (bit_count > 0) text.push_back(digits[bits << (6 - bit_count) & 63]);
  while (form.padded && text.size() % 4 != 0) text.push_back('=');
  return text;
}

std::optional<std::string> DecodeBase64(std::string_view text, Base64Form form) {
  const Base64Alphabet& alphabet = form.url ? kUrlAlphabet : kStandardAlphabet;
  std::string bytes;
  bytes.reserve(text.size() / 4 * 3 + 2);
  uint32_t bits = 0;
  size_t digits = 0;
  size_t padding = 0;
  for (const char c : text) {
    if (c == '\r' || c == '\n') continue;
    if (c == '=') {
      ++padding;
      continue;
    }
    const int8_t value = alphabet.values[static_cast<uint8_t>(c)];
    if (value < 0 || padding > 0) return std::nullopt;
    bits = bits << 6 | static_cast<uint8_t>(value);
    // The second, third and fourth digit of a group each complete a byte.
    if (const size_t place = digits++ % 4; place > 0) {
      bytes.push_back(static_cast<char>(bits >> (6 - 2 * place)));
    }
  }
  const size_t missing = (4 - digits % 4) % 4;
  if (missing == 3 || padding != (form.padded ? missing : 0)) return std::nullopt;
  return bytes;
}

}  // namespace base
