#include "x509/loose_encoding.h"

#include "x509/extensions.h"

namespace x509 {
namespace {

bool HasUnprintableName(const X509_NAME* name) {
  constexpr std::string_view kPrintable = "abcdefghijklmnopqrstuvwxyz0123456789 '()+,-./:=?*&";
  for (int i = 0; i < X509_NAME_entry_count(name); ++i) {
    const ASN1_STRING* text = X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, i));
    if (ASN1_STRING_type(text) == V_ASN1_PRINTABLESTRING &&
        AsciiLower(BytesOf(text)).find_first_not_of(kPrintable) != std::string::npos)
      return true;
  }
  return false;
}

bool HasCompressedPoint(const Certificate& certificate) {
  ASN1_OBJECT* algorithm = nullptr;
  const unsigned char* key = nullptr;
  int size = 0;
  X509_PUBKEY_get0_param(&algorithm, &key, &size, nullptr, X509_get_X509_PUBKEY(certificate.get()));
  return OBJ_obj2nid(algorithm) == NID_X9_62_id_ecPublicKey && size > 0 &&
         key[0] != POINT_CONVERSION_UNCOMPRESSED;
}

bool HasRepeatedPolicy(const Certificate& certificate) {
  const auto policies = Extension(certificate, NID_certificate_policies, CERTIFICATEPOLICIES_free);
  for (int i = 0; i < sk_POLICYINFO_num(policies.get()); ++i) {
    for (int j = 0; j < i; ++j) {
      if (OBJ_cmp(sk_POLICYINFO_value(policies.get(), i)->policyid,
                  sk_POLICYINFO_value(policies.get(), j)->policyid) == 0)
        return true;
    }
  }
  return false;
}

}  // namespace

std::string_view LooseEncodingOf(const Certificate& certificate) {
  if (HasUnprintableName(X509_get_subject_name(certificate.get())) ||
      HasUnprintableName(X509_get_issuer_name(certificate.get())))
    return "an invalid character in a PrintableString";
  if (HasCompressedPoint(certificate)) return "a compressed elliptic curve point";
  return HasRepeatedPolicy(certificate) ? "a repeated certificate policy" : "";
}

}  // namespace x509
