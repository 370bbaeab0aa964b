#include "net/tls_context.h"

#include <openssl/err.h>

#include "base/check.h"
#include "base/status.h"
#include "x509/pem_files.h"

namespace net {

SSL_CTX* NewTlsContext(const SSL_METHOD* method) {
  SSL_CTX* context = SSL_CTX_new(method);
  if (context == nullptr) return nullptr;
  // OpenSSL's security levels would refuse certificates that work with etcd. What they guard is
  // set here instead, by the callers (versions, cipher suites), and in x509::Verify.
  SSL_CTX_set_security_level(context, 0);
  constexpr const char* kSignatures =
      "ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512:ed25519:rsa_pss_rsae_sha256:rsa_pss_rsae_sha384:"
      "rsa_pss_rsae_sha512:RSA+SHA256:RSA+SHA384:RSA+SHA512";
  if (SSL_CTX_set1_sigalgs_list(context, kSignatures) == 1 &&
      SSL_CTX_set_cipher_list(context, "HIGH:!aNULL:!kDHE:!PSK:!SRP") == 1) {
    return context;
  }
  SSL_CTX_free(context);
  return nullptr;
}

absl::Status LoadKeyPair(SSL_CTX* context, const std::string& cert_file,
                         const std::string& key_file) {
  ASSIGN_OR_RETURN(const x509::Certificates chain, x509::ReadCertificates(cert_file));
  ASSIGN_OR_RETURN(const auto key, x509::ReadPrivateKey(key_file));
  const auto failed = [](std::string_view what, const std::string& file) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "{} {}: {}", what, file,
                            TakeOpenSslError());
  };
  if (X509_check_private_key(chain.front().get(), key.get()) != 1)
    return failed("private key does not match the certificate", key_file);
  if (SSL_CTX_use_certificate(context, chain.front().get()) != 1)
    return failed("certificate file", cert_file);
  if (SSL_CTX_use_PrivateKey(context, key.get()) != 1) return failed("key file", key_file);
  for (size_t i = 1; i < chain.size(); ++i) {
    if (SSL_CTX_add1_chain_cert(context, chain[i].get()) != 1)
      return failed("certificate file", cert_file);
  }
  return absl::OkStatus();
}

void AddChainCandidates(SSL_CTX* context, const x509::Certificates& authorities) {
  for (const x509::Certificate& authority : authorities)
    CHECK(X509_STORE_add_cert(SSL_CTX_get_cert_store(context), authority.get()) == 1);
}

void ForgetOpenSslErrors() {
  if (ERR_peek_error() != 0) ERR_clear_error();
}

x509::Certificates PresentedTo(X509_STORE_CTX* verification) {
  const STACK_OF(X509)* sent = X509_STORE_CTX_get0_untrusted(verification);
  x509::Certificates presented;
  for (int i = 0; i < sk_X509_num(sent); ++i)
    presented.push_back(x509::Share(sk_X509_value(sent, i)));
  return presented;
}

SSL* ConnectionOf(X509_STORE_CTX* verification) {
  return static_cast<SSL*>(
      X509_STORE_CTX_get_ex_data(verification, SSL_get_ex_data_X509_STORE_CTX_idx()));
}

int ConcludeVerification(X509_STORE_CTX* verification, const absl::Status& verdict) {
  int error = verdict.ok() ? X509_V_OK : X509_V_ERR_CERT_REJECTED;
  if (absl::IsUnauthenticated(verdict)) error = X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY;
  if (absl::IsOutOfRange(verdict)) error = X509_V_ERR_CERT_HAS_EXPIRED;
  X509_STORE_CTX_set_error(verification, error);
  return verdict.ok() ? 1 : 0;
}

}  // namespace net
