// Reads values that kube-apiserver encrypted at rest: aescbc, aesgcm, secretbox and KMS v2.
// Configure it first; then Decrypt and Read are thread-safe. They block while a KMS plugin is
// called, which happens once for each data encryption key.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "kube/object.h"

namespace yaml {
struct Value;
}

namespace kube {

// Whether a stored value begins with "k8s:enc:".
bool IsEncrypted(std::string_view value);

class Decrypter {
 public:
  // Without keys it passes plain values through and refuses encrypted ones.
  Decrypter();
  Decrypter(Decrypter&&) noexcept;
  Decrypter& operator=(Decrypter&&) noexcept;
  ~Decrypter();

  // Adds the keys of an EncryptionConfiguration in YAML or JSON. Keys of the same name from several
  // configurations are all tried. InvalidArgument names the line, never a key's secret.
  absl::Status AddConfig(std::string_view text);
  // Adds those of the configurations in a bundle's tar, if it has any.
  absl::Status AddBundle(std::string_view tar);

  // PermissionDenied: the key is missing or wrong. Unavailable: the KMS plugin does not respond.
  // DataLoss: the value is truncated. Unimplemented: another provider, such as KMS v1.
  absl::StatusOr<std::string> Decrypt(std::string_view etcd_key, std::string_view value) const;

  // Decrypt and Decode; metadata.resourceVersion is set to `mod_revision`. The data of a Secret is
  // in the result: see secrets.h.
  absl::StatusOr<Object> Read(std::string_view etcd_key, std::string_view value,
                              int64_t mod_revision, const DecodeOptions& options = {}) const;

 private:
  struct KmsCache;
  absl::Status AddDocument(const yaml::Value& document);
  absl::Status AddProvider(const std::string& provider, const yaml::Value& settings);
  absl::StatusOr<std::string> DecryptEnvelope(const std::string& endpoint,
                                              std::string_view etcd_key,
                                              std::string_view envelope) const;

  // By the prefix of the values, "k8s:enc:aescbc:v1:key1:": keys, or the endpoints of KMS plugins.
  std::map<std::string, std::vector<std::string>> keys_;
  std::unique_ptr<KmsCache> kms_;
};

}  // namespace kube
