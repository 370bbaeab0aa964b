#include "auth/simple_token.h"

#include <fmt/format.h>
#include <openssl/rand.h>

#include <charconv>

#include "base/check.h"

namespace auth {

std::string NewSimpleTokenPrefix() {
  constexpr std::string_view kLetters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
  uint64_t random[16];
  CHECK(RAND_bytes(reinterpret_cast<unsigned char*>(random), sizeof random) == 1);
  std::string prefix;
  for (const uint64_t number : random) prefix.push_back(kLetters[number % kLetters.size()]);
  return prefix;
}

// etcd names the last entry that it has finished applying, which is the one before.
std::string SimpleToken(std::string_view prefix, uint64_t entry_index) {
  return fmt::format("{}.{}", prefix, entry_index - 1);
}

std::optional<uint64_t> EntryIndexOfSimpleToken(std::string_view token) {
  const size_t dot = token.find('.');
  if (dot == std::string_view::npos) return std::nullopt;
  const char* const end = token.data() + token.size();
  uint64_t index = 0;
  const auto parsed = std::from_chars(token.data() + dot + 1, end, index);
  if (parsed.ec != std::errc() || parsed.ptr != end || index == UINT64_MAX) return std::nullopt;
  return index + 1;
}

}  // namespace auth
