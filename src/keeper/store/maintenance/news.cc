#include "maintenance/news.h"

#include <algorithm>
#include <utility>

namespace maintenance {
namespace {

bool IsDigit(char c) { return c >= '0' && c <= '9'; }
bool IsWord(char c) {
  return IsDigit(c) || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '-';
}

// The text with a # for each word that may differ although nothing else does.
std::string Gist(std::string_view text) {
  // As stores::ToStatus() puts it.
  constexpr std::string_view kRequest = "(request ";
  std::string gist;
  while (!text.empty()) {
    const auto* end = std::find_if_not(text.begin(), text.end(), IsWord);
    const auto length = static_cast<size_t>(end - text.begin());
    if (length == 0) {
      gist += text.front();
      text.remove_prefix(1);
      continue;
    }
    const bool differs = IsDigit(text.front()) || gist.ends_with(kRequest);
    gist += differs ? "#" : text.substr(0, length);
    text.remove_prefix(length);
  }
  return gist;
}

}  // namespace

bool News::Is(std::string_view trouble) {
  std::string gist = Gist(trouble);
  const bool news = gist != last_;
  last_ = std::move(gist);
  return news;
}

}  // namespace maintenance
