#include "auth/base64.h"

#include <cstdint>

namespace auth {
namespace {

std::string_view Alphabet(Base64 form) {
  return form == Base64::kStandard
             ? "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
             : "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
}

}  // namespace

std::string EncodeBase64(Base64 form, std::string_view bytes) {
  const std::string_view alphabet = Alphabet(form);
  std::string text;
  uint32_t bits = 0;
  int bit_count = 0;
  for (const char c : bytes) {
    bits = bits << 8 | static_cast<unsigned char>(c);
    for (bit_count += 8; bit_count >= 6; bit_count -= 6)
      text.push_back(alphabet[bits >> (bit_count - 6) & 63]);
  }
  if (bit_count > 0) text.push_back(alphabet[bits << (6 - bit_count) & 63]);
  while (form == Base64::kStandard && text.size() % 4 != 0) text.push_back('=');
  return text;
}

std::optional<std::string> DecodeBase64(Base64 form, std::string_view encoded) {
  std::string text(encoded);
  std::erase_if(text, [](char c) { return c == '\r' || c == '\n'; });
  if (form == Base64::kStandard) {
    if (text.size() % 4 != 0) return std::nullopt;
    for (int i = 0; i < 2 && text.ends_with('='); ++i) text.pop_back();
  }
  if (text.size() % 4 == 1) return std::nullopt;

  const std::string_view alphabet = Alphabet(form);
  std::string bytes;
  uint32_t bits = 0;
  int bit_count = 0;
  for (const char c : text) {
    const size_t digit = alphabet.find(c);
    if (digit == std::string_view::npos) return std::nullopt;
    bits = bits << 6 | static_cast<uint32_t>(digit);
    bit_count += 6;
    if (bit_count < 8) continue;
    bit_count -= 8;
    bytes.push_back(static_cast<char>(bits >> bit_count));
  }
  return bytes;
}

}  // namespace auth
