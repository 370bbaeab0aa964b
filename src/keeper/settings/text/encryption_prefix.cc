#include "text/encryption_prefix.h"

#include <algorithm>

namespace text {
namespace {

constexpr std::string_view kEncryptionMark = "k8s:enc:";
// Prefixes go into a snapshot's record, whose size clients must not decide.
constexpr size_t kEncryptionPrefixBytesMax = 256;
constexpr size_t kEncryptionPrefixesMax = 256;
constexpr size_t kAesBlockBytes = 16;

}  // namespace

std::string_view EncryptionPrefixOf(std::string_view value) {
  if (!value.starts_with(kEncryptionMark)) return {};
  const std::string_view head = value.substr(0, kEncryptionPrefixBytesMax + 1);
  size_t end = kEncryptionMark.size();
  for (int part = 0; part < 3; ++part) {
    end = head.find(':', end);
    if (end == std::string_view::npos) return {};
    ++end;
  }
  // The name goes on to the last colon in printable text. KMS data begins with a control character,
  // and that of aescbc is whole blocks.
  const bool in_blocks = value.starts_with("k8s:enc:aescbc:");
  for (size_t at = end; at < head.size() && head[at] >= ' ' && head[at] <= '~'; ++at) {
    const size_t data_bytes = value.size() - at - 1;
    if (head[at] == ':' && (!in_blocks || data_bytes % kAesBlockBytes == 0)) end = at + 1;
  }
  return value.substr(0, end);
}

void AddEncryptionPrefix(std::string_view value, std::set<std::string>* prefixes) {
  const std::string_view prefix = EncryptionPrefixOf(value);
  const auto covers = [&](const std::string& known) { return prefix.starts_with(known); };
  if (prefix.empty() || std::any_of(prefixes->begin(), prefixes->end(), covers)) return;
  std::erase_if(*prefixes, [&](const std::string& known) { return known.starts_with(prefix); });
  if (prefixes->size() < kEncryptionPrefixesMax) prefixes->emplace(prefix);
}

bool NameSameKey(std::string_view a, std::string_view b) {
  return a.starts_with(b) || b.starts_with(a);
}

}  // namespace text
