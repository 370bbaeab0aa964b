#include "config/keys.h"

#include <fmt/format.h>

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

std::optional<std::string> SignerText(std::string_view text) {
  if (text.starts_with(kSignerWord)) text.remove_prefix(kSignerWord.size());
  // 32 bytes: 43 digits, with or without the padding.
  if (text.size() == 44 && text.back() == '=') text.remove_suffix(1);
  std::string line = fmt::format("{}{}", kSignerWord, text);
  if (!vault::VerifyingKey::Parse(line).ok()) return std::nullopt;
  return line;
}

}  // namespace config
