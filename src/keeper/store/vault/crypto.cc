#include "vault/crypto.h"

#include <openssl/core_names.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/kdf.h>
#include <openssl/params.h>
#include <sodium.h>

#include <algorithm>
#include <limits>
#include <memory>

#include "base/base64.h"
#include "base/bytes.h"
#include "base/check.h"

namespace vault {
namespace {

// OpenSSL's cipher, because it is more than twice as fast as libsodium's.
using CipherContext = std::unique_ptr<EVP_CIPHER_CTX, decltype(&::EVP_CIPHER_CTX_free)>;

CipherContext BeginChaCha(const Key& key, const Nonce& nonce, bool seal) {
  static EVP_CIPHER* const cipher = ::EVP_CIPHER_fetch(nullptr, "ChaCha20-Poly1305", nullptr);
  CHECK(cipher != nullptr);
  CipherContext context(::EVP_CIPHER_CTX_new(), &::EVP_CIPHER_CTX_free);
  CHECK(context != nullptr);
  CHECK(::EVP_CipherInit_ex2(context.get(), cipher, key.data(), nonce.data(), seal ? 1 : 0,
                             nullptr) == 1);
  return context;
}

// Seals or opens all of `in` but its tag.
void PassThrough(const CipherContext& context, Bytes in, uint8_t* out) {
  CHECK_OP(in.size(), <=, static_cast<size_t>(std::numeric_limits<int>::max()));
  int length = 0;
  CHECK(::EVP_CipherUpdate(context.get(), out, &length, in.data(), static_cast<int>(in.size())) ==
        1);
  CHECK_OP(static_cast<size_t>(length), ==, in.size());
}

}  // namespace

void EnsureCrypto() {
  static const bool ready = ::sodium_init() >= 0;
  CHECK(ready);
}

void FillRandom(base::Random& random, std::span<uint8_t> out) {
  while (!out.empty()) {
    uint64_t word = random.Next();
    const size_t n = std::min(out.size(), sizeof word);
    std::copy_n(reinterpret_cast<const uint8_t*>(&word), n, out.data());
    Wipe(&word, sizeof word);
    out = out.subspan(n);
  }
}

Point PublicPoint(const Key& secret) {
  EnsureCrypto();
  Point point;
  CHECK(::crypto_scalarmult_base(point.data(), secret.data()) == 0);
  return point;
}

bool X25519(const Key& secret, const Point& point, Key* shared) {
  EnsureCrypto();
  return ::crypto_scalarmult(shared->data(), secret.data(), point.data()) == 0;
}

Key HkdfSha256(Bytes secret, Bytes salt, std::string_view info) {
  EVP_KDF* const kdf = ::EVP_KDF_fetch(nullptr, "HKDF", nullptr);
  CHECK(kdf != nullptr);
  EVP_KDF_CTX* const context = ::EVP_KDF_CTX_new(kdf);
  ::EVP_KDF_free(kdf);
  CHECK(context != nullptr);
  char hash[] = "SHA256";
  // OpenSSL takes its parameters as pointers to what it will not change.
  const auto octets = [](const char* name, const void* data, size_t n) {
    return ::OSSL_PARAM_construct_octet_string(name, const_cast<void*>(data), n);
  };
  const OSSL_PARAM parameters[] = {
      ::OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, hash, 0),
      octets(OSSL_KDF_PARAM_KEY, secret.data(), secret.size()),
      octets(OSSL_KDF_PARAM_INFO, info.data(), info.size()),
      salt.empty() ? ::OSSL_PARAM_construct_end()
                   : octets(OSSL_KDF_PARAM_SALT, salt.data(), salt.size()),
      ::OSSL_PARAM_construct_end()};
  Key key;
  CHECK(::EVP_KDF_derive(context, key.data(), key.size(), parameters) == 1);
  ::EVP_KDF_CTX_free(context);
  return key;
}

base::Digest HmacSha256(Bytes key, std::string_view data) {
  base::Digest digest{};
  unsigned length = 0;
  CHECK(::HMAC(::EVP_sha256(), key.data(), static_cast<int>(key.size()),
               reinterpret_cast<const uint8_t*>(data.data()), data.size(), digest.data(),
               &length) != nullptr);
  CHECK(length == digest.size());
  return digest;
}

bool EqualInConstantTime(Bytes a, Bytes b) {
  return a.size() == b.size() && ::sodium_memcmp(a.data(), b.data(), a.size()) == 0;
}

void SealChaCha(const Key& key, const Nonce& nonce, Bytes plain, uint8_t* out) {
  const CipherContext context = BeginChaCha(key, nonce, /*seal=*/true);
  PassThrough(context, plain, out);
  int length = 0;
  CHECK(::EVP_CipherFinal_ex(context.get(), out + plain.size(), &length) == 1);
  CHECK(::EVP_CIPHER_CTX_ctrl(context.get(), EVP_CTRL_AEAD_GET_TAG, kTagBytes,
                              out + plain.size()) == 1);
}

bool OpenChaCha(const Key& key, const Nonce& nonce, Bytes sealed, uint8_t* out) {
  CHECK_OP(sealed.size(), >=, kTagBytes);
  const Bytes body = sealed.first(sealed.size() - kTagBytes);
  std::array<uint8_t, kTagBytes> tag{};
  std::ranges::copy(sealed.last(kTagBytes), tag.begin());
  const CipherContext context = BeginChaCha(key, nonce, /*seal=*/false);
  CHECK(::EVP_CIPHER_CTX_ctrl(context.get(), EVP_CTRL_AEAD_SET_TAG, kTagBytes, tag.data()) == 1);
  PassThrough(context, body, out);
  int length = 0;
  return ::EVP_CipherFinal_ex(context.get(), out + body.size(), &length) == 1;
}

std::string ToBase64(Bytes bytes) {
  return base::EncodeBase64({reinterpret_cast<const char*>(bytes.data()), bytes.size()},
                            base::kBase64Unpadded);
}

std::optional<std::string> FromBase64(std::string_view text) {
  std::optional<std::string> bytes = base::DecodeBase64(text, base::kBase64Unpadded);
  if (!bytes.has_value()) return std::nullopt;
  std::string again = ToBase64(AsBytes(*bytes));
  const bool canonical = again == text;
  Wipe(again.data(), again.size());  // it may be a key
  if (!canonical) return std::nullopt;
  return bytes;
}

}  // namespace vault
