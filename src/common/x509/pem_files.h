// Certificates and keys from the files that flags name. Thread-safe. Errors name the file.
#pragma once

#include <cstddef>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "x509/certificate.h"

struct evp_pkey_st;  // OpenSSL's EVP_PKEY

namespace x509 {

inline constexpr size_t kPemFileBytesMax = 16 << 20;

// At least one certificate.
absl::StatusOr<Certificates> ReadCertificates(const std::string& path);
// The first private key in PEM text, or null. Never asks for a password: an encrypted key is none.
std::shared_ptr<evp_pkey_st> ParsePrivateKey(const std::string& pem);
absl::StatusOr<std::shared_ptr<evp_pkey_st>> ReadPrivateKey(const std::string& path);

using Roots = std::shared_ptr<const Certificates>;
// The certificates of `ca_file`. Without one, the system's: those of $SSL_CERT_FILE and
// $SSL_CERT_DIR, or else of the usual places. These are read once for the process.
absl::StatusOr<Roots> ReadRoots(const std::string& ca_file);
// The system's as text, read now.
absl::StatusOr<std::string> SystemRootsPem();

}  // namespace x509
