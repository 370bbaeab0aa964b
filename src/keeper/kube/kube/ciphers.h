// The ciphertext layouts of kube-apiserver's encryption providers. Internal to this folder; pure
// functions, thread-safe. Each returns nothing if the key is wrong or the data is damaged.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace kube {

struct Sealed {
  std::string_view data;
  std::string_view etcd_key;  // which GCM authenticates
};

// IV (16 bytes), ciphertext with PKCS #7 padding. Not authenticated: about one wrong key in 256
// gives garbage instead of nothing.
std::optional<std::string> OpenAesCbc(std::string_view key, const Sealed& sealed);
// Nonce (12 bytes), ciphertext, tag (16 bytes).
std::optional<std::string> OpenAesGcm(std::string_view key, const Sealed& sealed);
// Info (32 bytes), then as OpenAesGcm with the key HKDF-Expand(SHA-256, seed, info).
std::optional<std::string> OpenSeededAesGcm(std::string_view seed, const Sealed& sealed);
// Nonce (24 bytes), NaCl secretbox.
std::optional<std::string> OpenSecretbox(std::string_view key, const Sealed& sealed);

}  // namespace kube
