#include "kube/ciphers.h"

#include <openssl/evp.h>
#include <sodium.h>

#include <memory>

#include "vault/crypto.h"

namespace kube {
namespace {

const unsigned char* CipherInput(std::string_view bytes) { return vault::AsBytes(bytes).data(); }
unsigned char* CipherOutput(std::string& bytes) {
  return reinterpret_cast<unsigned char*>(bytes.data());
}

struct AesInput {
  std::string_view iv;
  std::string_view ciphertext;
  std::string tag;  // empty: CBC
  std::string_view authenticated;
};

std::optional<std::string> OpenAes(std::string_view key, AesInput input) {
  const bool gcm = !input.tag.empty();
  const EVP_CIPHER* cipher = nullptr;
  if (key.size() == 16) cipher = gcm ? EVP_aes_128_gcm() : EVP_aes_128_cbc();
  if (key.size() == 24) cipher = gcm ? EVP_aes_192_gcm() : EVP_aes_192_cbc();
  if (key.size() == 32) cipher = gcm ? EVP_aes_256_gcm() : EVP_aes_256_cbc();
  const std::unique_ptr<EVP_CIPHER_CTX, void (*)(EVP_CIPHER_CTX*)> owner(EVP_CIPHER_CTX_new(),
                                                                         EVP_CIPHER_CTX_free);
  EVP_CIPHER_CTX* context = owner.get();
  if (cipher == nullptr || context == nullptr ||
      EVP_DecryptInit_ex(context, cipher, nullptr, CipherInput(key), CipherInput(input.iv)) != 1) {
    return std::nullopt;
  }

  int size = 0;
  if (gcm && (EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_SET_TAG, static_cast<int>(input.tag.size()),
                                  input.tag.data()) != 1 ||
              EVP_DecryptUpdate(context, nullptr, &size, CipherInput(input.authenticated),
                                static_cast<int>(input.authenticated.size())) != 1)) {
    return std::nullopt;
  }
  std::string plain(input.ciphertext.size() + EVP_MAX_BLOCK_LENGTH, '\0');
  int last_size = 0;
  if (EVP_DecryptUpdate(context, CipherOutput(plain), &size, CipherInput(input.ciphertext),
                        static_cast<int>(input.ciphertext.size())) != 1 ||
      EVP_DecryptFinal_ex(context, CipherOutput(plain) + size, &last_size) != 1) {
    return std::nullopt;
  }
  plain.resize(static_cast<size_t>(size) + static_cast<size_t>(last_size));
  return plain;
}

}  // namespace

std::optional<std::string> OpenAesCbc(std::string_view key, const Sealed& sealed) {
  constexpr size_t kIvBytes = 16;
  if (sealed.data.size() < kIvBytes) return std::nullopt;
  return OpenAes(
      key, {.iv = sealed.data.substr(0, kIvBytes), .ciphertext = sealed.data.substr(kIvBytes)});
}

std::optional<std::string> OpenAesGcm(std::string_view key, const Sealed& sealed) {
  constexpr size_t kNonceBytes = 12;
  constexpr size_t kTagBytes = 16;
  const std::string_view data = sealed.data;
  if (data.size() < kNonceBytes + kTagBytes) return std::nullopt;
  return OpenAes(key,
                 {.iv = data.substr(0, kNonceBytes),
                  .ciphertext = data.substr(kNonceBytes, data.size() - kNonceBytes - kTagBytes),
                  .tag = std::string(data.substr(data.size() - kTagBytes)),
                  .authenticated = sealed.etcd_key});
}

std::optional<std::string> OpenSeededAesGcm(std::string_view seed, const Sealed& sealed) {
  constexpr size_t kInfoBytes = 32;
  if (sealed.data.size() < kInfoBytes || seed.empty()) return std::nullopt;
  // One block of HKDF-Expand is the HMAC of the info and the counter 1.
  const base::Digest key = vault::HmacSha256(
      vault::AsBytes(seed), std::string(sealed.data.substr(0, kInfoBytes)) + '\x01');
  return OpenAesGcm({reinterpret_cast<const char*>(key.data()), key.size()},
                    {.data = sealed.data.substr(kInfoBytes), .etcd_key = sealed.etcd_key});
}

std::optional<std::string> OpenSecretbox(std::string_view key, const Sealed& sealed) {
  if (key.size() != crypto_secretbox_KEYBYTES ||
      sealed.data.size() < crypto_secretbox_NONCEBYTES + crypto_secretbox_MACBYTES) {
    return std::nullopt;
  }
  vault::EnsureCrypto();
  const std::string_view box = sealed.data.substr(crypto_secretbox_NONCEBYTES);
  std::string plain(box.size() - crypto_secretbox_MACBYTES, '\0');
  if (crypto_secretbox_open_easy(CipherOutput(plain), CipherInput(box), box.size(),
                                 CipherInput(sealed.data), CipherInput(key)) != 0) {
    return std::nullopt;
  }
  return plain;
}

}  // namespace kube
