#include "auth/password.h"

#include <crypt.h>
#include <openssl/crypto.h>

#include <memory>
#include <optional>

#include "auth/errors.h"
#include "base/status.h"

namespace auth {
namespace {

// Go's bcrypt writes "$2a$" but computes what libcrypt calls "$2b$", whatever the prefix.
constexpr char kLibcryptPrefix[] = "$2b$";
constexpr size_t kSettingChars = 25;  // the cost, '$' and the salt
constexpr size_t kDigestChars = 31;

// The whole hash without its prefix.
std::optional<std::string> Bcrypt(std::string_view password, std::string_view setting) {
  const auto scratch = std::make_unique<crypt_data>();
  const char* hash =
      ::crypt_rn(std::string(password).c_str(), (kLibcryptPrefix + std::string(setting)).c_str(),
                 scratch.get(), sizeof(crypt_data));
  if (hash == nullptr) return std::nullopt;
  return std::string(hash).substr(sizeof kLibcryptPrefix - 1);
}

}  // namespace

absl::Status ValidatePassword(std::string_view password) {
  if (password.size() > kPasswordBytesMax) return PasswordTooLongError();
  // libcrypt would hash only what precedes it.
  if (password.find('\0') != std::string_view::npos) return PasswordHasNulError();
  return absl::OkStatus();
}

absl::StatusOr<std::string> HashPassword(std::string_view password, int cost) {
  RETURN_IF_ERROR(ValidatePassword(password));
  char setting[CRYPT_GENSALT_OUTPUT_SIZE];
  std::optional<std::string> hash;
  if (::crypt_gensalt_rn(kLibcryptPrefix, static_cast<unsigned long>(cost), nullptr, 0, setting,
                         sizeof setting) != nullptr) {
    hash = Bcrypt(password, setting + sizeof kLibcryptPrefix - 1);
  }
  if (!hash) return absl::InternalError("bcrypt: the system's libcrypt cannot hash the password");
  return "$2a$" + *hash;
}

bool PasswordMatches(std::string_view password, std::string_view hash) {
  password = password.substr(0, kPasswordBytesMax);
  if (!ValidatePassword(password).ok() || !hash.starts_with("$2")) return false;
  const size_t prefix_chars = hash.starts_with("$2$") ? 3 : 4;
  if (hash.size() < prefix_chars + kSettingChars + kDigestChars) return false;
  hash.remove_prefix(prefix_chars);
  const std::optional<std::string> computed = Bcrypt(password, hash.substr(0, kSettingChars));
  return computed && computed->size() == kSettingChars + kDigestChars &&
         CRYPTO_memcmp(computed->data() + kSettingChars, hash.data() + kSettingChars,
                       kDigestChars) == 0;
}

}  // namespace auth
