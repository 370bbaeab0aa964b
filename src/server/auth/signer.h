// Signatures by the algorithms of RFC 7518 and RFC 8037 that etcd supports: HS, RS, PS and ES with
// 256, 384 or 512, and EdDSA. Immutable, thread-safe.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

struct evp_pkey_st;  // OpenSSL's EVP_PKEY

namespace auth {

struct SignerKeys {
  std::string private_key;  // PEM; for HS the secret itself
  std::string public_key;   // PEM: a key or a certificate. Alone, it allows only verification.
};

class Signer {
 public:
  struct Algorithm;  // internal

  // InvalidArgument says which option is wrong.
  static absl::StatusOr<Signer> Create(std::string_view algorithm, const SignerKeys& keys);

  std::string_view algorithm() const;
  absl::StatusOr<std::string> Sign(std::string_view text) const;
  bool Verify(std::string_view text, std::string_view signature) const;

 private:
  Signer() = default;

  const Algorithm* algorithm_ = nullptr;
  std::string secret_;                // HS
  std::shared_ptr<evp_pkey_st> key_;  // the others
  bool can_sign_ = false;
};

}  // namespace auth
