#include "text/encryption_prefix.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/sha256.h"

namespace text {
namespace {

constexpr std::string_view kEncryptionMark = "k8s:enc:";
// Prefixes go into a snapshot's record, whose size clients must not decide.
constexpr size_t kEncryptionPrefixBytesMax = 256;
constexpr size_t kEncryptionPrefixesMax = 256;
constexpr size_t kAesBlockBytes = 16;
// A nonce and a tag, or two blocks.
constexpr size_t kCiphertextBytesMin = 28;

constexpr std::string_view kProviders[] = {
    "k8s:enc:aescbc:v1:", "k8s:enc:aesgcm:v1:", "k8s:enc:secretbox:v1:", "k8s:enc:kms:v1:",
    "k8s:enc:kms:v2:"};

// The part before the key's name; empty unless Kubernetes has such a provider.
std::string_view ProviderOf(std::string_view value) {
  for (const std::string_view provider : kProviders) {
    if (value.starts_with(provider)) return provider;
  }
  return {};
}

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

std::string RecordedPrefixOf(std::string_view key, std::string_view value) {
  const std::string_view prefix = EncryptionPrefixOf(value);
  if (ProviderOf(prefix).empty()) return "";
  if (key.starts_with("/registry/") || key.starts_with("/kubernetes.io/"))
    return std::string(prefix);
  const std::string_view data = value.substr(prefix.size());
  const bool is_text = std::ranges::all_of(data, [](char c) { return c >= ' ' && c <= '~'; });
  return is_text || data.size() < kCiphertextBytesMin ? "" : HiddenPrefix(prefix);
}

std::string HiddenPrefix(std::string_view prefix) {
  std::string hidden(ProviderOf(prefix));
  if (hidden.empty()) return std::string(prefix);
  for (size_t end = prefix.find(':', hidden.size()); end != std::string_view::npos;
       end = prefix.find(':', end + 1)) {
    const base::Digest hash = base::Sha256(prefix.substr(0, end));
    hidden += fmt::format("#{:02x}{:02x}:", hash[0], hash[1]);
  }
  return hidden;
}

void AddEncryptionPrefix(std::string_view key, std::string_view value,
                         std::set<std::string>* prefixes) {
  const std::string prefix = RecordedPrefixOf(key, value);
  const auto covers = [&](const std::string& known) { return prefix.starts_with(known); };
  if (prefix.empty() || std::any_of(prefixes->begin(), prefixes->end(), covers)) return;
  std::erase_if(*prefixes, [&](const std::string& known) { return known.starts_with(prefix); });
  if (prefixes->size() < kEncryptionPrefixesMax) prefixes->emplace(prefix);
}

bool NameSameKey(std::string_view a, std::string_view b) {
  const auto same = [](std::string_view x, std::string_view y) {
    return x.starts_with(y) || y.starts_with(x);
  };
  return same(a, b) || same(HiddenPrefix(a), b) || same(a, HiddenPrefix(b));
}

}  // namespace text
