// What the TLS contexts of listeners and of outgoing connections share. Internal to net's TLS
// sources; thread-safe.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "net/openssl_ptr.h"
#include "x509/certificate.h"

namespace net {

// A context that takes the keys and signatures that Go does. Null if OpenSSL fails.
SSL_CTX* NewTlsContext(const SSL_METHOD* method);
// Makes `context` present this chain. Errors name the file.
absl::Status LoadKeyPair(SSL_CTX* context, const std::string& cert_file,
                         const std::string& key_file);
// Lets `context` complete its own chain from `authorities`, if the certificate file lacks the rest.
void AddChainCandidates(SSL_CTX* context, const x509::Certificates& authorities);

// Before each call: SSL_get_error would take an older error of this thread for that call's.
void ForgetOpenSslErrors();

// For a certificate verification callback: what the other side has sent, its own certificate first.
x509::Certificates PresentedTo(X509_STORE_CTX* verification);
SSL* ConnectionOf(X509_STORE_CTX* verification);
// The callback's result for `verdict`. Chooses the alert that the other side gets.
int ConcludeVerification(X509_STORE_CTX* verification, const absl::Status& verdict);

}  // namespace net
