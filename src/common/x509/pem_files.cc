#include "x509/pem_files.h"

#include <openssl/err.h>
#include <openssl/pem.h>

#include <cstdlib>
#include <set>
#include <sstream>
#include <string_view>
#include <utility>
#include <vector>

#include "base/files.h"
#include "base/input_file.h"
#include "base/status.h"
#include "x509/extensions.h"
#include "x509/system_bundles.h"

namespace x509 {
namespace {

// The paths in the variable, or `defaults` if it is unset or empty.
std::vector<std::string> PathsFrom(const char* variable, char separator,
                                   std::vector<std::string> defaults) {
  const char* value = std::getenv(variable);
  if (value == nullptr || *value == '\0') return defaults;
  std::vector<std::string> paths;
  std::istringstream list(value);
  for (std::string path; std::getline(list, path, separator);) paths.push_back(path);
  return paths;
}

// A directory repeats the bundle's certificates under two names each, and parsing is slow.
void AddNewBlocks(std::string_view pem, std::set<std::string>* blocks) {
  constexpr std::string_view kBegin = "-----BEGIN CERTIFICATE-----";
  constexpr std::string_view kEnd = "-----END CERTIFICATE-----";
  for (size_t begin = pem.find(kBegin); begin != std::string_view::npos;) {
    const size_t end = pem.find(kEnd, begin);
    if (end == std::string_view::npos) return;
    blocks->emplace(pem.substr(begin, end + kEnd.size() - begin));
    begin = pem.find(kBegin, end);
  }
}

// As in Go, whatever is missing or malformed is skipped, and the first bundle is the only one.
std::set<std::string> ReadSystemBlocks(absl::Status& failure) {
  std::set<std::string> blocks;
  for (const std::string& path :
       PathsFrom("SSL_CERT_FILE", '\0', {kSystemBundles.begin(), kSystemBundles.end()})) {
    const auto pem = base::ReadInputFile(path, kPemFileBytesMax);
    if (pem.ok()) {
      AddNewBlocks(*pem, &blocks);
      break;
    }
    if (!absl::IsNotFound(pem.status())) failure.Update(pem.status());
  }

  for (const std::string& dir :
       PathsFrom("SSL_CERT_DIR", ':', {"/etc/ssl/certs", "/etc/pki/tls/certs"})) {
    for (const std::string& name :
         base::PosixFiles().List(dir).value_or(std::vector<std::string>())) {
      const auto pem = base::ReadInputFile(base::JoinPath(dir, name), kPemFileBytesMax);
      if (pem.ok()) AddNewBlocks(*pem, &blocks);
    }
  }
  return blocks;
}

absl::StatusOr<Roots> ReadSystemRoots() {
  absl::Status failure;
  Certificates roots;
  for (const std::string& block : ReadSystemBlocks(failure)) {
    const auto parsed = ParseCertificates(block);
    if (parsed.ok()) roots.insert(roots.end(), parsed->begin(), parsed->end());
  }
  if (roots.empty()) RETURN_IF_ERROR(base::Annotate(failure, "x509: failed to load system roots"));
  return std::make_shared<const Certificates>(std::move(roots));
}

}  // namespace

absl::StatusOr<Certificates> ReadCertificates(const std::string& path) {
  ASSIGN_OR_RETURN(const std::string pem, base::ReadInputFile(path, kPemFileBytesMax));
  absl::StatusOr<Certificates> certificates = ParseCertificates(pem);
  RETURN_IF_ERROR(base::Annotate(certificates.status(), path));
  if (!certificates->empty()) return certificates;
  return base::MakeStatus(absl::StatusCode::kInvalidArgument, "no PEM certificate in {}", path);
}

// As in Go, the contents decide the format, whatever the block's label says of it.
std::shared_ptr<EVP_PKEY> ParsePrivateKey(const std::string& pem) {
  const Owned<BIO> input(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free_all);
  char* label = nullptr;
  char* headers = nullptr;
  unsigned char* der = nullptr;
  long length = 0;
  EVP_PKEY* key = nullptr;
  while (key == nullptr && PEM_read_bio(input.get(), &label, &headers, &der, &length) == 1) {
    const unsigned char* cursor = der;
    if (std::string_view(label).ends_with("PRIVATE KEY"))
      key = d2i_AutoPrivateKey(nullptr, &cursor, length);
    OPENSSL_free(label);
    OPENSSL_free(headers);
    OPENSSL_clear_free(der, static_cast<size_t>(length));
  }
  ERR_clear_error();
  return {key, EVP_PKEY_free};
}

absl::StatusOr<std::shared_ptr<EVP_PKEY>> ReadPrivateKey(const std::string& path) {
  ASSIGN_OR_RETURN(const std::string pem, base::ReadInputFile(path, kPemFileBytesMax));
  if (std::shared_ptr<EVP_PKEY> key = ParsePrivateKey(pem)) return key;
  return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                          "no unencrypted PEM private key in {}", path);
}

absl::StatusOr<Roots> ReadRoots(const std::string& ca_file) {
  if (ca_file.empty()) {
    static const auto* const system = new absl::StatusOr<Roots>(ReadSystemRoots());
    return *system;
  }
  ASSIGN_OR_RETURN(Certificates roots, ReadCertificates(ca_file));
  return std::make_shared<const Certificates>(std::move(roots));
}

absl::StatusOr<std::string> SystemRootsPem() {
  absl::Status failure;
  std::string pem;
  for (const std::string& block : ReadSystemBlocks(failure)) pem += block + "\n";
  RETURN_IF_ERROR(failure);
  return pem;
}

}  // namespace x509
