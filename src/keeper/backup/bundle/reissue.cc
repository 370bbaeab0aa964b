#include "bundle/reissue.h"

#include <openssl/bn.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <string_view>

#include "base/status.h"
#include "base/urls.h"
#include "bundle/certificates.h"

namespace bundle {
namespace {

constexpr std::string_view kCertificateBegin = "-----BEGIN CERTIFICATE-----";
constexpr std::string_view kCertificateEnd = "-----END CERTIFICATE-----";
constexpr long kClockSkewSeconds = 3600;
constexpr int kReissuedDays = 365;

template <typename T, void (*Free)(T*)>
using Owned = std::unique_ptr<T, std::integral_constant<void (*)(T*), Free>>;

std::string TextOfAsn1(const ASN1_STRING* text) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)),
          static_cast<size_t>(ASN1_STRING_length(text))};
}

bool IsGeneralName(const GENERAL_NAME* name, const std::string& text) {
  if (name->type == GEN_DNS) return TextOfAsn1(name->d.dNSName) == text;
  const Owned<ASN1_OCTET_STRING, ASN1_OCTET_STRING_free> address(a2i_IPADDRESS(text.c_str()));
  return name->type == GEN_IPADD && address != nullptr &&
         ASN1_OCTET_STRING_cmp(name->d.iPAddress, address.get()) == 0;
}

// Both return whether the certificate had one of the old names.
absl::StatusOr<bool> RenameAlternatives(X509* certificate, const Reissue& reissue) {
  const Owned<GENERAL_NAMES, GENERAL_NAMES_free> names(static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)));
  bool renamed = false;
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    GENERAL_NAME* const old = sk_GENERAL_NAME_value(names.get(), i);
    for (const auto& [from, to] : reissue.names) {
      if (!IsGeneralName(old, from)) continue;
      GENERAL_NAME* const made = a2i_GENERAL_NAME(
          nullptr, nullptr, nullptr, base::IsIpLiteral(to) ? GEN_IPADD : GEN_DNS, to.c_str(), 0);
      if (made == nullptr) return absl::InvalidArgumentError(to + " is no host name or address");
      (void)sk_GENERAL_NAME_set(names.get(), i, made);
      GENERAL_NAME_free(old);
      renamed = true;
      break;
    }
  }
  if (renamed && X509_add1_ext_i2d(certificate, NID_subject_alt_name, names.get(), 0,
                                   X509V3_ADD_REPLACE) != 1) {
    return absl::InternalError("cannot set the certificate's names");
  }
  return renamed;
}

absl::StatusOr<bool> RenameSubject(X509* certificate, const Reissue& reissue) {
  const Owned<X509_NAME, X509_NAME_free> subject(X509_NAME_dup(X509_get_subject_name(certificate)));
  const int at = X509_NAME_get_index_by_NID(subject.get(), NID_commonName, -1);
  if (at < 0) return false;
  const auto name = reissue.names.find(
      TextOfAsn1(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject.get(), at))));
  if (name == reissue.names.end()) return false;
  X509_NAME_ENTRY_free(X509_NAME_delete_entry(subject.get(), at));
  const auto* bytes = reinterpret_cast<const unsigned char*>(name->second.c_str());
  // A type, not MBSTRING_UTF8, which would limit the name to 64 bytes.
  if (X509_NAME_add_entry_by_NID(subject.get(), NID_commonName, V_ASN1_UTF8STRING, bytes, -1, at,
                                 0) != 1 ||
      X509_set_subject_name(certificate, subject.get()) != 1) {
    return absl::InternalError("cannot set the certificate's subject");
  }
  return true;
}

bool ExpiresBy(const X509* certificate, base::Duration time) {
  time_t seconds = std::chrono::duration_cast<std::chrono::seconds>(time).count();
  return X509_cmp_time(X509_get0_notAfter(certificate), &seconds) < 0;
}

absl::StatusOr<std::string> SignAnew(X509* certificate, EVP_PKEY* key, base::Duration now) {
  time_t seconds = std::chrono::duration_cast<std::chrono::seconds>(now).count();
  const Owned<BIGNUM, BN_free> serial(BN_new());
  const Owned<BIO, BIO_free_all> out(BIO_new(BIO_s_mem()));
  const bool made =
      BN_rand(serial.get(), 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1 &&
      BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(certificate)) != nullptr &&
      X509_time_adj_ex(X509_getm_notBefore(certificate), 0, -kClockSkewSeconds, &seconds) &&
      X509_time_adj_ex(X509_getm_notAfter(certificate), kReissuedDays, 0, &seconds) &&
      X509_sign(certificate, key, EVP_PKEY_is_a(key, "ED25519") ? nullptr : EVP_sha256()) > 0 &&
      PEM_write_bio_X509(out.get(), certificate) == 1;
  if (!made) return absl::InternalError("cannot sign the certificate");
  char* bytes = nullptr;
  const long size = BIO_get_mem_data(out.get(), &bytes);
  return std::string(bytes, static_cast<size_t>(size - 1));  // without the last line feed
}

}  // namespace

absl::StatusOr<std::string> ReissueCertificate(const std::string& text, const Reissue& reissue) {
  const size_t begin = text.find(kCertificateBegin);
  const size_t end = text.find(kCertificateEnd, begin);
  if (end == std::string::npos) return text;
  const size_t after = end + kCertificateEnd.size();
  const Pem old = ParsePem(text.substr(begin, after - begin));
  if (old.certificates.empty() || X509_check_ca(old.certificates.front().get()) != 0) return text;

  X509* const original = old.certificates.front().get();
  const Certificate renamed(X509_dup(original));
  ASSIGN_OR_RETURN(const bool alternatives, RenameAlternatives(renamed.get(), reissue));
  ASSIGN_OR_RETURN(const bool subject, RenameSubject(renamed.get(), reissue));
  const bool moves = alternatives || subject;
  if (!moves && !(reissue.renew && ExpiresBy(original, reissue.now + std::chrono::hours(24))))
    return text;
  for (const std::string& authority : reissue.authorities) {
    const Pem ca = ParsePem(authority);
    const bool issued =
        ca.private_key != nullptr && X509_verify(original, ca.private_key.get()) == 1;
    ERR_clear_error();
    const auto expired = [&](const Certificate& one) { return ExpiresBy(one.get(), reissue.now); };
    if (!issued || std::ranges::all_of(ca.certificates, expired)) continue;
    ASSIGN_OR_RETURN(const std::string pem,
                     SignAnew(renamed.get(), ca.private_key.get(), reissue.now));
    return text.substr(0, begin) + pem + text.substr(after);
  }
  if (!moves && !ExpiresBy(original, reissue.now)) return text;
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "it {}, and its CA ({}) has expired or its key is not at hand: put a "
                          "certificate and key for this host there",
                          moves ? "names the old host" : "has expired",
                          NameText(X509_get_issuer_name(original)));
}

}  // namespace bundle
