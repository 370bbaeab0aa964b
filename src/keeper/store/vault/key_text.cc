#include "vault/key_text.h"

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

namespace vault {
namespace {

void AppendUtf8(uint32_t point, std::string* out) {
  if (point < 0x80) return out->push_back(static_cast<char>(point));
  const int following = point < 0x800 ? 1 : point < 0x10000 ? 2 : 3;
  out->push_back(static_cast<char>(0xff80U >> following | point >> 6 * following));
  for (int i = following - 1; i >= 0; --i) {
    out->push_back(static_cast<char>(0x80U | (point >> 6 * i & 0x3fU)));
  }
}

}  // namespace

bool IsUtf16(std::string_view bytes) {
  return bytes.starts_with("\xff\xfe") || bytes.starts_with("\xfe\xff");
}

Secret AsUtf8(std::string_view bytes) {
  if (!IsUtf16(bytes)) return Secret(std::string(bytes));
  const size_t high = bytes[0] == '\xfe' ? 0 : 1;
  const auto unit = [&](size_t at) {
    return uint32_t{static_cast<uint8_t>(bytes[at + high])} << 8 |
           uint32_t{static_cast<uint8_t>(bytes[at + 1 - high])};
  };
  std::string text;
  text.reserve(2 * bytes.size());  // a string that grows leaves its bytes behind
  for (size_t at = 2; at + 1 < bytes.size(); at += 2) {
    uint32_t point = unit(at);
    if (point >> 10 == 0x36 && at + 3 < bytes.size() && unit(at + 2) >> 10 == 0x37) {
      at += 2;
      point = 0x10000 + ((point & 0x3ffU) << 10 | (unit(at) & 0x3ffU));
    }
    AppendUtf8(point, &text);
  }
  return Secret(std::move(text));
}

std::string_view Trimmed(std::string_view text) {
  for (size_t before = std::string_view::npos; before != text.size();) {
    before = text.size();
    for (const std::string_view blank : {" ", "\t", "\r", "\n", "\xc2\xa0", "\xef\xbb\xbf"}) {
      while (text.starts_with(blank)) text.remove_prefix(blank.size());
      while (text.ends_with(blank)) text.remove_suffix(blank.size());
    }
  }
  return text;
}

std::string_view Unquoted(std::string_view text) {
  const bool quoted = text.size() >= 2 && text.front() == text.back() &&
                      (text.front() == '"' || text.front() == '\'');
  return quoted ? text.substr(1, text.size() - 2) : text;
}

std::string_view TakeLine(std::string_view* text) {
  const std::string_view line = text->substr(0, text->find_first_of("\r\n"));
  text->remove_prefix(line.size());
  text->remove_prefix(std::min<size_t>(text->size(), text->starts_with("\r\n") ? 2 : 1));
  return Trimmed(line);
}

}  // namespace vault
