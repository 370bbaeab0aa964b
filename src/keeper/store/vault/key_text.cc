#include "vault/key_text.h"

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

#include "text/utf16.h"

namespace vault {

Secret AsUtf8(std::string_view bytes) {
  // ReadSecret() takes half of the last newline off a big-endian text.
  if (text::IsUtf16(bytes)) bytes.remove_suffix(bytes.size() % 2);
  return Secret(text::FromUtf16(bytes));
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
