// Arbitrary bytes as the DER certificates that a TLS peer presents, the last of them trusted.
// Verification must end, and must accept nothing without a root.
#include <openssl/err.h>
#include <openssl/x509.h>

#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "x509/name_constraints.h"
#include "x509/verify.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  x509::Certificates chain;
  const uint8_t* const end = data + size;
  while (X509* next = d2i_X509(nullptr, &data, end - data)) chain.emplace_back(next, X509_free);
  if (!chain.empty()) {
    for (const char* host : {"127.0.0.1", "a.etcd.test"}) {
      const x509::VerifyOptions options{.host = host, .now = std::chrono::seconds(1'900'000'000)};
      x509::Verify(chain, {chain.back()}, options).IgnoreError();
      CHECK(!x509::Verify(chain, {}, options).ok());
    }
    // A mutated certificate has lost its signature, and would never get this far.
    for (const x509::Certificate& ca : chain)
      x509::CheckNameConstraints(ca, chain.front()).IgnoreError();
  }
  ERR_clear_error();
  return 0;
}
