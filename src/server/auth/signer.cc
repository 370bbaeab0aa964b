#include "auth/signer.h"

#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>

#include <algorithm>
#include <iterator>
#include <optional>
#include <utility>

#include "auth/errors.h"
#include "base/status.h"

namespace auth {

struct Signer::Algorithm {
  enum class Family { kHmac, kRsa, kRsaPss, kEcdsa, kEdDsa };
  std::string_view name;
  Family family;
  const EVP_MD* (*digest)();  // null for EdDSA, which has its own
  const char* key_type = nullptr;
  int curve_bits = 0;
};

namespace {

using Family = Signer::Algorithm::Family;
using KeyPtr = std::shared_ptr<EVP_PKEY>;
template <typename T, auto Free>
using Owned = std::unique_ptr<T, std::integral_constant<decltype(Free), Free>>;

const Signer::Algorithm kAlgorithms[] = {
    {"HS256", Family::kHmac, EVP_sha256},
    {"HS384", Family::kHmac, EVP_sha384},
    {"HS512", Family::kHmac, EVP_sha512},
    {"RS256", Family::kRsa, EVP_sha256, "RSA"},
    {"RS384", Family::kRsa, EVP_sha384, "RSA"},
    {"RS512", Family::kRsa, EVP_sha512, "RSA"},
    {"PS256", Family::kRsaPss, EVP_sha256, "RSA"},
    {"PS384", Family::kRsaPss, EVP_sha384, "RSA"},
    {"PS512", Family::kRsaPss, EVP_sha512, "RSA"},
    {"ES256", Family::kEcdsa, EVP_sha256, "EC", 256},
    {"ES384", Family::kEcdsa, EVP_sha384, "EC", 384},
    {"ES512", Family::kEcdsa, EVP_sha512, "EC", 521},
    {"EdDSA", Family::kEdDsa, nullptr, "ED25519"},
};

// Errors left in the thread's queue would be blamed on its next TLS call.
struct ClearsOpenSslErrors {
  ~ClearsOpenSslErrors() { ERR_clear_error(); }
};

const unsigned char* Bytes(std::string_view text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}
unsigned char* Bytes(std::string* text) { return reinterpret_cast<unsigned char*>(text->data()); }

Owned<BIO, BIO_free_all> Reading(std::string_view pem) {
  return Owned<BIO, BIO_free_all>(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())));
}

// Instead of a prompt on the terminal.
int NoPassphrase(char*, int, int, void*) { return -1; }

KeyPtr ReadPrivateKey(std::string_view pem) {
  return {PEM_read_bio_PrivateKey(Reading(pem).get(), nullptr, NoPassphrase, nullptr),
          EVP_PKEY_free};
}

KeyPtr ReadPublicKey(std::string_view pem) {
  if (EVP_PKEY* key = PEM_read_bio_PUBKEY(Reading(pem).get(), nullptr, NoPassphrase, nullptr))
    return {key, EVP_PKEY_free};
  const Owned<X509, X509_free> certificate(
      PEM_read_bio_X509(Reading(pem).get(), nullptr, NoPassphrase, nullptr));
  if (certificate == nullptr) return nullptr;
  return {X509_get_pubkey(certificate.get()), EVP_PKEY_free};
}

absl::StatusOr<KeyPtr> ReadKey(const Signer::Algorithm& algorithm, const SignerKeys& keys) {
  const KeyPtr secret = keys.private_key.empty() ? nullptr : ReadPrivateKey(keys.private_key);
  const KeyPtr shown = keys.public_key.empty() ? nullptr : ReadPublicKey(keys.public_key);
  if (!keys.private_key.empty() && secret == nullptr)
    return absl::InvalidArgumentError("priv-key is not an unencrypted PEM private key");
  if (!keys.public_key.empty() && shown == nullptr)
    return absl::InvalidArgumentError("pub-key is not a PEM public key or certificate");
  if (secret != nullptr && shown != nullptr && EVP_PKEY_eq(secret.get(), shown.get()) != 1)
    return absl::InvalidArgumentError("public and private keys don't match");

  KeyPtr key = secret != nullptr ? secret : shown;
  if (key == nullptr)
    return absl::InvalidArgumentError("missing key data: set priv-key, pub-key or both");
  if (EVP_PKEY_is_a(key.get(), algorithm.key_type) != 1) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "sign-method {} needs an {} key",
                            algorithm.name, algorithm.key_type);
  }
  if (algorithm.curve_bits != 0 && EVP_PKEY_get_bits(key.get()) != algorithm.curve_bits) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "sign-method {} needs a key on curve P-{}", algorithm.name,
                            algorithm.curve_bits);
  }
  return key;
}

// Null if OpenSSL fails.
Owned<EVP_MD_CTX, EVP_MD_CTX_free> Begin(const Signer::Algorithm& algorithm, EVP_PKEY* key,
                                         bool signing) {
  Owned<EVP_MD_CTX, EVP_MD_CTX_free> context(EVP_MD_CTX_new());
  EVP_PKEY_CTX* options = nullptr;
  const EVP_MD* digest = algorithm.digest == nullptr ? nullptr : algorithm.digest();
  const auto init = signing ? EVP_DigestSignInit : EVP_DigestVerifyInit;
  if (context == nullptr || init(context.get(), &options, digest, nullptr, key) != 1)
    return nullptr;
  if (algorithm.family != Family::kRsaPss) return context;
  const int salt = signing ? RSA_PSS_SALTLEN_DIGEST : RSA_PSS_SALTLEN_AUTO;
  if (EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) != 1 ||
      EVP_PKEY_CTX_set_rsa_pss_saltlen(options, salt) != 1) {
    return nullptr;
  }
  return context;
}

// A JWT has ECDSA's two numbers side by side, each as wide as the curve. OpenSSL has them in DER.
std::optional<std::string> EcdsaFromDer(std::string_view der, int curve_bits) {
  const int width = (curve_bits + 7) / 8;
  const unsigned char* at = Bytes(der);
  const Owned<ECDSA_SIG, ECDSA_SIG_free> pair(d2i_ECDSA_SIG(nullptr, &at, std::ssize(der)));
  std::string raw(2 * static_cast<size_t>(width), '\0');
  if (pair == nullptr || BN_bn2binpad(ECDSA_SIG_get0_r(pair.get()), Bytes(&raw), width) < 0 ||
      BN_bn2binpad(ECDSA_SIG_get0_s(pair.get()), Bytes(&raw) + width, width) < 0) {
    return std::nullopt;
  }
  return raw;
}

std::optional<std::string> EcdsaToDer(std::string_view raw, int curve_bits) {
  const int width = (curve_bits + 7) / 8;
  if (raw.size() != 2 * static_cast<size_t>(width)) return std::nullopt;
  const Owned<ECDSA_SIG, ECDSA_SIG_free> pair(ECDSA_SIG_new());
  Owned<BIGNUM, BN_free> r(BN_bin2bn(Bytes(raw), width, nullptr));
  Owned<BIGNUM, BN_free> s(BN_bin2bn(Bytes(raw) + width, width, nullptr));
  if (pair == nullptr || r == nullptr || s == nullptr) return std::nullopt;
  ECDSA_SIG_set0(pair.get(), r.release(), s.release());
  const int size = i2d_ECDSA_SIG(pair.get(), nullptr);
  if (size <= 0) return std::nullopt;
  std::string der(static_cast<size_t>(size), '\0');
  unsigned char* at = Bytes(&der);
  i2d_ECDSA_SIG(pair.get(), &at);
  return der;
}

std::optional<std::string> Hmac(const Signer::Algorithm& algorithm, std::string_view secret,
                                std::string_view text) {
  std::string mac(EVP_MAX_MD_SIZE, '\0');
  unsigned size = 0;
  if (HMAC(algorithm.digest(), secret.data(), static_cast<int>(secret.size()), Bytes(text),
           text.size(), Bytes(&mac), &size) == nullptr) {
    return std::nullopt;
  }
  mac.resize(size);
  return mac;
}

std::optional<std::string> SignWithKey(const Signer::Algorithm& algorithm, EVP_PKEY* key,
                                       std::string_view text) {
  const auto context = Begin(algorithm, key, /*signing=*/true);
  auto size = static_cast<size_t>(EVP_PKEY_get_size(key));
  std::string signature(size, '\0');
  if (context == nullptr ||
      EVP_DigestSign(context.get(), Bytes(&signature), &size, Bytes(text), text.size()) != 1) {
    return std::nullopt;
  }
  signature.resize(size);
  if (algorithm.family == Family::kEcdsa) return EcdsaFromDer(signature, algorithm.curve_bits);
  return signature;
}

}  // namespace

absl::StatusOr<Signer> Signer::Create(std::string_view algorithm, const SignerKeys& keys) {
  const ClearsOpenSslErrors clear;
  Signer signer;
  signer.algorithm_ = std::find_if(std::begin(kAlgorithms), std::end(kAlgorithms),
                                   [algorithm](const Algorithm& a) { return a.name == algorithm; });
  if (signer.algorithm_ == std::end(kAlgorithms)) {
    return absl::InvalidArgumentError(
        "sign-method must be HS, RS, PS or ES followed by 256, 384 or 512, or EdDSA");
  }
  signer.can_sign_ = !keys.private_key.empty();
  if (signer.algorithm_->family != Family::kHmac) {
    ASSIGN_OR_RETURN(signer.key_, ReadKey(*signer.algorithm_, keys));
    return signer;
  }
  if (keys.private_key.empty())
    return absl::InvalidArgumentError("missing key data: set priv-key to a file with the secret");
  signer.secret_ = keys.private_key;
  return signer;
}

std::string_view Signer::algorithm() const { return algorithm_->name; }

absl::StatusOr<std::string> Signer::Sign(std::string_view text) const {
  if (!can_sign_) return VerifyOnlyError();
  const ClearsOpenSslErrors clear;
  auto signature = algorithm_->family == Family::kHmac ? Hmac(*algorithm_, secret_, text)
                                                       : SignWithKey(*algorithm_, key_.get(), text);
  if (!signature) return absl::InternalError("auth: cannot sign a token with priv-key");
  return *std::move(signature);
}

bool Signer::Verify(std::string_view text, std::string_view signature) const {
  const ClearsOpenSslErrors clear;
  if (algorithm_->family == Family::kHmac) {
    const auto mac = Hmac(*algorithm_, secret_, text);
    return mac && mac->size() == signature.size() &&
           CRYPTO_memcmp(mac->data(), signature.data(), signature.size()) == 0;
  }
  std::optional<std::string> der;
  if (algorithm_->family == Family::kEcdsa) {
    der = EcdsaToDer(signature, algorithm_->curve_bits);
    if (!der) return false;
    signature = *der;
  }
  const auto context = Begin(*algorithm_, key_.get(), /*signing=*/false);
  return context != nullptr && EVP_DigestVerify(context.get(), Bytes(signature), signature.size(),
                                                Bytes(text), text.size()) == 1;
}

}  // namespace auth
