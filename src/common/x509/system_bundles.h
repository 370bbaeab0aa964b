// Where Linux distributions keep their CA certificates, in the order in which Go looks.
#pragma once

#include <array>

namespace x509 {

inline constexpr std::array kSystemBundles = {"/etc/ssl/certs/ca-certificates.crt",
                                              "/etc/pki/tls/certs/ca-bundle.crt",
                                              "/etc/ssl/ca-bundle.pem",
                                              "/etc/pki/tls/cacert.pem",
                                              "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
                                              "/etc/ssl/cert.pem"};

}  // namespace x509
