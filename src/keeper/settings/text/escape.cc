#include "text/escape.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>

#include "base/utf8.h"

namespace text {
namespace {

struct Character {
  std::string_view bytes;
  uint32_t code = 0;
  bool printable = false;
};

// Removes the first character, or one invalid byte, from `text`, which is not empty.
Character TakeCharacter(std::string_view* text) {
  const size_t length = base::Utf8Length(*text);
  Character c{.bytes = text->substr(0, std::max<size_t>(length, 1))};
  text->remove_prefix(c.bytes.size());
  c.code = static_cast<uint8_t>(c.bytes[0]);
  if (length == 0) return c;

  if (length > 1) c.code &= 0xffu >> (length + 1);
  for (const char next : c.bytes.substr(1)) {
    c.code = c.code << 6 | (static_cast<uint8_t>(next) & 0x3fu);
  }
  const bool control = c.code < 0x20 || (c.code >= 0x7f && c.code <= 0x9f);
  const bool reorders =
      (c.code >= 0x2028 && c.code <= 0x202e) || (c.code >= 0x2066 && c.code <= 0x2069);
  c.printable = !control && !reorders;
  return c;
}

std::string Escaped(const Character& c) {
  if (c.printable) return std::string(c.bytes);
  if (c.bytes == "\n") return "\\n";
  if (c.bytes == "\t") return "\\t";
  if (c.bytes == "\r") return "\\r";
  std::string out;
  for (const char byte : c.bytes) out += fmt::format("\\x{:02x}", static_cast<uint8_t>(byte));
  return out;
}

bool IsPlainInShell(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
         std::string_view("_-+=:,./@%").find(c) != std::string_view::npos;
}

}  // namespace

std::string Escape(std::string_view raw) {
  std::string out;
  while (!raw.empty()) out += Escaped(TakeCharacter(&raw));
  return out;
}

std::string EscapeLines(std::string_view raw) {
  std::string out;
  while (!raw.empty()) {
    const Character c = TakeCharacter(&raw);
    out += c.bytes == "\n" ? "\n" : Escaped(c);
  }
  return out;
}

std::string EscapeJson(std::string_view json) {
  std::string out;
  out.reserve(json.size());
  while (!json.empty()) {
    const Character c = TakeCharacter(&json);
    // Below 0x20 there is only the white space between tokens.
    if (c.printable || c.code < 0x20) {
      out += c.bytes;
    } else {
      out += fmt::format("\\u{:04x}", c.code);
    }
  }
  return out;
}

std::string ShellQuote(std::string_view raw) {
  // zsh expands a word that begins with "=".
  if (!raw.empty() && raw[0] != '=' && std::all_of(raw.begin(), raw.end(), IsPlainInShell)) {
    return std::string(raw);
  }
  if (Escape(raw) == raw) {
    std::string out = "'";
    for (const char c : raw) out += c == '\'' ? std::string("'\\''") : std::string(1, c);
    return out + "'";
  }
  std::string out = "$'";
  while (!raw.empty()) {
    const Character c = TakeCharacter(&raw);
    if (c.bytes == "'" || c.bytes == "\\") out += '\\';
    out += Escaped(c);
  }
  return out + "'";
}

}  // namespace text
