#include "config/keys.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>

#include "base/status.h"
#include "config/units.h"
#include "vault/age_keys.h"
#include "vault/signing.h"

namespace config {
namespace {

constexpr std::string_view kSignerWord = "engram-signing-public-1 ";

}  // namespace

std::string RecipientFault(std::string_view text) {
  if (LowerCase(text).find("age-secret-key-") != std::string::npos) {
    return "this is a private key: put its public key (age1...) here, and generate a new pair, "
           "because anyone who can read this file can decrypt the backups";
  }
  if (!text.starts_with("age1")) {
    return fmt::format("`{}` is not an age recipient, which begins with age1", text);
  }
  return std::string(base::Message(vault::Recipient::Parse(text).status()));
}

bool HoldsPrivateKey(std::string_view text) {
  constexpr size_t kKeyDigitsMin = 16;
  const std::string lower = LowerCase(text);
  const auto is_digit = [](unsigned char c) { return std::isalnum(c) || c == '+' || c == '/'; };
  for (const std::string_view mark : {"age-secret-key-1", "engram-signing-secret-1"}) {
    for (size_t at = lower.find(mark); at != std::string::npos; at = lower.find(mark, at + 1)) {
      // Unquoted, the shell makes two words of a signing key's line.
      if (at + mark.size() == lower.size() && mark.starts_with("engram")) return true;
      const size_t begin = std::min(lower.find_first_not_of(' ', at + mark.size()), lower.size());
      const std::string digits = lower.substr(begin, kKeyDigitsMin);
      if (digits.size() == kKeyDigitsMin && std::ranges::all_of(digits, is_digit)) return true;
    }
  }
  return lower.find("private key-----") != std::string::npos;
}

std::optional<std::string> SignerText(std::string_view text) {
  if (text.starts_with(kSignerWord)) text.remove_prefix(kSignerWord.size());
  // 32 bytes: 43 digits, with or without the padding.
  if (text.size() == 44 && text.back() == '=') text.remove_suffix(1);
  std::string line = fmt::format("{}{}", kSignerWord, text);
  if (!vault::VerifyingKey::Parse(line).ok()) return std::nullopt;
  return line;
}

}  // namespace config
