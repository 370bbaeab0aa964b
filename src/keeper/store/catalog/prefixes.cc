#include "catalog/prefixes.h"

#include <fmt/format.h>

#include "base/sha256.h"

namespace catalog {
namespace {

constexpr std::string_view kGroupMark = "(prefix #";
constexpr std::string_view kSmallGroupMark = "(small #";
constexpr size_t kResourceBytesMax = 100;

// Unlike a prefix, which ends with a slash or is empty.
bool IsGroupName(std::string_view name) { return name.ends_with(')'); }

}  // namespace

std::optional<std::string_view> ResourceOfPrefix(std::string_view prefix) {
  for (const std::string_view root : {"/registry/", "/kubernetes.io/"}) {
    if (prefix.size() <= root.size() || !prefix.starts_with(root)) continue;
    const std::string_view name = prefix.substr(root.size(), prefix.size() - root.size() - 1);
    if (name.size() <= kResourceBytesMax &&
        name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789.-") ==
            std::string_view::npos) {
      return name;
    }
  }
  return std::nullopt;
}

std::string PrefixName(std::string_view prefix, uint64_t keys) {
  if (prefix.empty() || IsGroupName(prefix) || ResourceOfPrefix(prefix).has_value()) {
    return std::string(prefix);
  }
  return fmt::format("{}{:02x})", keys < kPrefixKeysMin ? kSmallGroupMark : kGroupMark,
                     base::Sha256(prefix).front());
}

bool NamesSmallPrefixes(std::string_view name) {
  return IsGroupName(name) && name.starts_with(kSmallGroupMark);
}

std::string SmallNameOf(std::string_view name) {
  if (!IsGroupName(name) || !name.starts_with(kGroupMark)) return "";
  return std::string(kSmallGroupMark).append(name.substr(kGroupMark.size()));
}

}  // namespace catalog
