// One X.509 certificate, read as Go's crypto/x509 reads it. Pure functions; a certificate is never
// changed after parsing, so any thread may use it.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

struct x509_st;  // OpenSSL's X509

namespace x509 {

using Certificate = std::shared_ptr<x509_st>;
using Certificates = std::vector<Certificate>;

// Takes a reference of its own. Null for null.
Certificate Share(x509_st* certificate);
// The certificates of a PEM text, in order. Other blocks are skipped. InvalidArgument if one is
// malformed.
absl::StatusOr<Certificates> ParseCertificates(std::string_view pem);

struct AlternativeNames {
  std::vector<std::string> dns;
  std::vector<std::string> ips;  // 4 or 16 bytes each, unless the certificate is malformed
  std::vector<std::string> emails;
  std::vector<std::string> uris;
};
AlternativeNames AlternativeNamesOf(const Certificate& certificate);
// The bytes of an IP address as text.
std::string IpText(std::string_view bytes);

// The last common name of the subject; empty if there is none.
std::string CommonName(const Certificate& certificate);
// Whether the alternative names cover `host`, an IP address or a DNS name. The common name does
// not count.
bool IsValidFor(const Certificate& certificate, std::string_view host);
// Whether the issuer of `child` is the subject of `parent`, byte for byte.
bool NamesIssuer(const Certificate& child, const Certificate& parent);

// In seconds since 1970, since a date may be too late for base::Duration. A malformed date makes
// the period empty.
struct Validity {
  int64_t not_before = 0;
  int64_t not_after = 0;
};
Validity ValidityOf(const Certificate& certificate);
// "2026-08-10T02:14:06Z".
std::string DateText(int64_t seconds);

}  // namespace x509
