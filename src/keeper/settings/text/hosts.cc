#include "text/hosts.h"

#include <algorithm>
#include <cctype>

#include "base/urls.h"

namespace text {
namespace {

std::string InLowerCase(std::string_view text) {
  std::string out(text);
  for (char& c : out) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return out;
}

}  // namespace

bool IsOwnHost(std::string_view host, const std::vector<std::string>& names) {
  const size_t colon = host.rfind(':');
  if (colon != std::string_view::npos && !host.ends_with(']')) {
    if (host.find_first_not_of("0123456789", colon + 1) != std::string_view::npos) return false;
    host = host.substr(0, colon);
  }
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  const std::string name = InLowerCase(host);
  return name == "localhost" || base::IsIpLiteral(name) ||
         std::count(names.begin(), names.end(), name) > 0;
}

bool IsOwnOrigin(std::string_view origin, std::string_view host) {
  const std::string from = InLowerCase(origin);
  return from.empty() || from == "http://" + InLowerCase(host) ||
         from == "https://" + InLowerCase(host);
}

}  // namespace text
