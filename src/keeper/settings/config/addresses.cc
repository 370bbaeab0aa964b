#include "config/addresses.h"

#include <fmt/format.h>

#include <algorithm>

#include "config/units.h"
#include "vault/key_text.h"

namespace config {

std::string WithScheme(std::string_view typed, std::string_view scheme) {
  std::string_view rest = vault::Trimmed(typed);
  if (const size_t end = rest.find("://"); end != std::string_view::npos) {
    scheme = rest.substr(0, end);
    rest.remove_prefix(end + 3);
  }
  while (rest.ends_with('/')) rest.remove_suffix(1);
  return fmt::format("{}://{}", LowerCase(scheme), rest);
}

std::vector<std::string> SplitAtCommas(std::string_view typed) {
  std::vector<std::string> entries;
  while (!typed.empty()) {
    const std::string_view entry = typed.substr(0, typed.find(','));
    typed.remove_prefix(std::min(typed.size(), entry.size() + 1));
    if (!vault::Trimmed(entry).empty()) entries.emplace_back(vault::Trimmed(entry));
  }
  return entries;
}

std::string WithoutOuterSlashes(std::string_view prefix) {
  while (prefix.starts_with('/')) prefix.remove_prefix(1);
  while (prefix.ends_with('/')) prefix.remove_suffix(1);
  return std::string(prefix);
}

}  // namespace config
