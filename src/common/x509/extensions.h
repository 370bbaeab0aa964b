// Access to OpenSSL's view of a certificate. Internal to this library; pure functions.
#pragma once

#include <openssl/x509v3.h>

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>

#include "x509/certificate.h"

namespace x509 {

template <typename T>
using Owned = std::unique_ptr<T, void (*)(T*)>;

// As in Go, a certificate from before version 3 has none, whatever it carries.
inline bool HasExtension(const Certificate& certificate, int nid) {
  return X509_get_version(certificate.get()) >= X509_VERSION_3 &&
         X509_get_ext_by_NID(certificate.get(), nid, -1) >= 0;
}

// The decoded extension; null if it is absent, repeated or malformed.
template <typename T>
Owned<T> Extension(const Certificate& certificate, int nid, void (*free)(T*)) {
  if (!HasExtension(certificate, nid)) return {nullptr, free};
  return {static_cast<T*>(X509_get_ext_d2i(certificate.get(), nid, nullptr, nullptr)), free};
}

inline std::string BytesOf(const ASN1_STRING* text) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)),
          static_cast<size_t>(ASN1_STRING_length(text))};
}

inline std::string AsciiLower(std::string_view text) {
  std::string lower(text);
  std::transform(lower.begin(), lower.end(), lower.begin(),
                 [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c + 32) : c; });
  return lower;
}

// Adds `name` if it is of one of the four kinds that count. False for any other kind.
bool AddName(const GENERAL_NAME& name, AlternativeNames* names);
// The 4 or 16 bytes of an IP address; empty if `text` is none.
std::string ParseIp(std::string_view text);

}  // namespace x509
