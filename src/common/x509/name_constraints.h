// The name constraints of a CA certificate. Internal to this library; pure functions.
#pragma once

#include "absl/status/status.h"
#include "x509/certificate.h"

namespace x509 {

// Whether every constraint of `ca` is on DNS names, IP addresses, email addresses or URIs.
// Constraints of other kinds are never checked.
bool HasOnlyKnownConstraints(const Certificate& ca);
// A malformed exclusion would match no name, and so exclude nothing.
bool HasWellFormedConstraints(const Certificate& ca);
// Checks the alternative names of `issued`, which is anywhere below `ca` in a chain. Its subject
// is not constrained.
absl::Status CheckNameConstraints(const Certificate& ca, const Certificate& issued);

}  // namespace x509
