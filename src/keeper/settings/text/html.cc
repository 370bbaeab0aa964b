#include "text/html.h"

#include "absl/strings/str_replace.h"
#include "text/escape.h"

namespace text {

std::string EscapeHtml(std::string_view raw) {
  return absl::StrReplaceAll(
      Escape(raw),
      {{"&", "&amp;"}, {"<", "&lt;"}, {">", "&gt;"}, {"\"", "&quot;"}, {"'", "&#39;"}});
}

}  // namespace text
