// Verifies what a TLS peer presents, by the rules of Go's crypto/x509 and crypto/tls. OpenSSL only
// decodes and checks signatures. A pure function.
#pragma once

#include <cstdint>
#include <string_view>

#include "absl/status/status.h"
#include "base/clock.h"
#include "x509/certificate.h"

namespace x509 {

enum class Role : uint8_t { kClient, kServer };

struct VerifyOptions {
  Role role = Role::kServer;  // of the side that presents the certificates
  std::string_view host;      // what a server's certificate must be valid for
  base::Duration now{};       // wall time
};

// OK if some valid chain leads from the first of `presented`, through any of the others, to one of
// `roots`. Any certificate may be a root: an intermediate CA, or the leaf itself. Errors have Go's
// texts: Unauthenticated for an unknown authority, OutOfRange for a leaf outside its validity
// period, and PermissionDenied otherwise.
absl::Status Verify(const Certificates& presented, const Certificates& roots,
                    const VerifyOptions& options);

}  // namespace x509
