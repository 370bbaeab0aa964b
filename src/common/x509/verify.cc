#include "x509/verify.h"

#include <openssl/err.h>

#include <algorithm>
#include <array>
#include <set>
#include <string>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "base/go_text.h"
#include "base/status.h"
#include "x509/extensions.h"
#include "x509/name_constraints.h"

namespace x509 {
namespace {

constexpr int kSignatureChecksMax = 100;
constexpr int kRsaBitsMin = 1024;
constexpr int kRsaBitsMax = 8192;
constexpr size_t kNamesShownMax = 20;

absl::Status Refused(std::string_view why) {
  return base::MakeStatus(absl::StatusCode::kPermissionDenied, "x509: {}", why);
}

bool IsOneOf(int value, std::initializer_list<int> values) {
  return std::find(values.begin(), values.end(), value) != values.end();
}

// --- one certificate ---

// The algorithm of the public key, and its named curve if it has one.
std::pair<int, int> KeyTypeOf(const Certificate& certificate) {
  ASN1_OBJECT* algorithm = nullptr;
  X509_ALGOR* parameters = nullptr;
  X509_PUBKEY_get0_param(&algorithm, nullptr, nullptr, &parameters,
                         X509_get_X509_PUBKEY(certificate.get()));
  int type = V_ASN1_UNDEF;
  const void* value = nullptr;
  X509_ALGOR_get0(nullptr, &type, &value, parameters);
  return {OBJ_obj2nid(algorithm),
          type == V_ASN1_OBJECT ? OBJ_obj2nid(static_cast<const ASN1_OBJECT*>(value)) : NID_undef};
}

absl::Status CheckKey(const Certificate& certificate) {
  const EVP_PKEY* key = X509_get0_pubkey(certificate.get());
  if (key == nullptr) return Refused("malformed public key");
  const auto [algorithm, curve] = KeyTypeOf(certificate);
  if (algorithm == NID_rsaEncryption) {
    const int bits = EVP_PKEY_get_bits(key);
    if (bits >= kRsaBitsMin && bits <= kRsaBitsMax) return absl::OkStatus();
    return Refused(fmt::format("RSA key of {} bits; use {} to {}", bits, kRsaBitsMin, kRsaBitsMax));
  }
  if (algorithm == NID_X9_62_id_ecPublicKey) {
    return IsOneOf(curve, {NID_secp224r1, NID_X9_62_prime256v1, NID_secp384r1, NID_secp521r1})
               ? absl::OkStatus()
               : Refused("unsupported elliptic curve");
  }
  return algorithm == NID_ED25519 ? absl::OkStatus() : Refused("unsupported public key algorithm");
}

// Go's parser reads these extensions. A critical one of any other kind cannot be honoured.
bool IsKnownExtension(int nid) {
  return IsOneOf(nid,
                 {NID_key_usage, NID_basic_constraints, NID_subject_alt_name, NID_name_constraints,
                  NID_crl_distribution_points, NID_ext_key_usage, NID_certificate_policies,
                  NID_policy_constraints, NID_policy_mappings, NID_inhibit_any_policy});
}

bool Decodes(X509_EXTENSION* extension) {
  void* value = X509V3_EXT_d2i(extension);
  if (value == nullptr) return false;
  ASN1_item_free(static_cast<ASN1_VALUE*>(value), ASN1_ITEM_ptr(X509V3_EXT_get(extension)->it));
  return true;
}

bool AreWellFormed(const AlternativeNames& names) {
  for (const auto* texts : {&names.dns, &names.emails, &names.uris}) {
    for (const std::string& text : *texts) {
      if (std::any_of(text.begin(), text.end(), [](char c) { return (c & 0x80) != 0; }))
        return false;
    }
  }
  return std::all_of(names.ips.begin(), names.ips.end(),
                     [](const std::string& ip) { return ip.size() == 4 || ip.size() == 16; });
}

// What OpenSSL parses and Go does not. Afterwards a known extension that is present decodes.
absl::Status CheckEncoding(const Certificate& certificate) {
  if (ASN1_STRING_type(X509_get0_serialNumber(certificate.get())) == V_ASN1_NEG_INTEGER)
    return Refused("negative serial number");
  std::set<std::string> seen;
  for (int i = 0; i < X509_get_ext_count(certificate.get()); ++i) {
    X509_EXTENSION* extension = X509_get_ext(certificate.get(), i);
    const ASN1_OBJECT* id = X509_EXTENSION_get_object(extension);
    if (!seen.emplace(reinterpret_cast<const char*>(OBJ_get0_data(id)), OBJ_length(id)).second)
      return Refused("certificate contains a duplicate extension");
    if (IsKnownExtension(OBJ_obj2nid(id)) && !Decodes(extension))
      return Refused(fmt::format("malformed extension {}", OBJ_nid2sn(OBJ_obj2nid(id))));
  }
  if (!HasWellFormedConstraints(certificate)) return Refused("malformed name constraint");
  return AreWellFormed(AlternativeNamesOf(certificate)) ? absl::OkStatus()
                                                        : Refused("malformed alternative name");
}

bool IsHandled(const Certificate& certificate, int nid) {
  if (nid == NID_name_constraints) return HasOnlyKnownConstraints(certificate);
  if (nid != NID_subject_alt_name) return IsKnownExtension(nid);
  const AlternativeNames names = AlternativeNamesOf(certificate);
  return !(names.dns.empty() && names.ips.empty() && names.emails.empty() && names.uris.empty());
}

// What every certificate of a chain must satisfy by itself.
absl::Status CheckUsable(const Certificate& certificate, base::Duration now) {
  RETURN_IF_ERROR(CheckEncoding(certificate));
  RETURN_IF_ERROR(CheckKey(certificate));
  for (int i = 0; i < X509_get_ext_count(certificate.get()); ++i) {
    X509_EXTENSION* extension = X509_get_ext(certificate.get(), i);
    if (X509_EXTENSION_get_critical(extension) != 0 &&
        !IsHandled(certificate, OBJ_obj2nid(X509_EXTENSION_get_object(extension)))) {
      return Refused("unhandled critical extension");
    }
  }

  const int64_t seconds = std::chrono::duration_cast<std::chrono::seconds>(now).count();
  const Validity validity = ValidityOf(certificate);
  if (seconds >= validity.not_before && seconds <= validity.not_after) return absl::OkStatus();
  const bool early = seconds < validity.not_before;
  return base::MakeStatus(absl::StatusCode::kOutOfRange,
                          "x509: certificate has expired or is not yet valid: current time {} is "
                          "{} {}",
                          DateText(seconds), early ? "before" : "after",
                          DateText(early ? validity.not_before : validity.not_after));
}

absl::Status CheckHost(const Certificate& leaf, std::string_view host) {
  if (IsValidFor(leaf, host)) return absl::OkStatus();
  const bool is_ip = !ParseIp(host).empty();
  AlternativeNames names = AlternativeNamesOf(leaf);
  std::vector<std::string>& valid = is_ip ? names.ips : names.dns;
  if (valid.empty() && is_ip) {
    return Refused(fmt::format(
        "cannot validate certificate for {} because it doesn't contain any IP SANs", host));
  }
  if (valid.empty() && AsciiLower(CommonName(leaf)) == AsciiLower(host))
    return Refused("certificate relies on legacy Common Name field, use SANs instead");
  if (valid.empty())
    return Refused(
        fmt::format("certificate is not valid for any names, but wanted to match {}", host));

  valid.resize(std::min(valid.size(), kNamesShownMax));
  std::string list;
  for (const std::string& name : valid) {
    const std::string quoted = base::GoQuote(is_ip ? IpText(name) : name);  // may be any bytes
    list += (list.empty() ? "" : ", ") + quoted.substr(1, quoted.size() - 2);
  }
  return Refused(fmt::format("certificate is valid for {}, not {}", list, host));
}

// --- a certificate and its issuer ---

absl::Status CheckSignature(const Certificate& child, const Certificate& parent) {
  int digest = NID_undef;
  int algorithm = NID_undef;
  uint32_t flags = 0;
  X509_get_signature_info(child.get(), &digest, &algorithm, nullptr, &flags);
  // For PSS the flag says that the salt and the mask function fit the digest.
  const bool supported = algorithm == NID_ED25519 ||
                         (IsOneOf(digest, {NID_sha256, NID_sha384, NID_sha512}) &&
                          (algorithm != NID_rsassaPss || (flags & X509_SIG_INFO_TLS) != 0));
  if (!supported) {
    return Refused(fmt::format("cannot verify signature: insecure or unsupported algorithm {}",
                               OBJ_nid2sn(X509_get_signature_nid(child.get()))));
  }
  return X509_verify(child.get(), X509_get0_pubkey(parent.get())) == 1
             ? absl::OkStatus()
             : Refused("signature verification failure");
}

// Key usage restricts only issuers, and only if it has any bit set.
bool MaySignCertificates(const Certificate& certificate) {
  constexpr int kCertSignBit = 5;
  constexpr int kUsageBits = 9;
  const auto usage = Extension(certificate, NID_key_usage, ASN1_BIT_STRING_free);
  bool any = false;
  for (int bit = 0; bit < kUsageBits; ++bit) any |= ASN1_BIT_STRING_get_bit(usage.get(), bit) != 0;
  return !any || ASN1_BIT_STRING_get_bit(usage.get(), kCertSignBit) != 0;
}

// Whether `parent` may extend `chain`, which starts with the leaf.
absl::Status CheckIssuer(const Certificates& chain, const Certificate& parent, bool is_root,
                         base::Duration now) {
  RETURN_IF_ERROR(CheckUsable(parent, now));
  const auto constraints = Extension(parent, NID_basic_constraints, BASIC_CONSTRAINTS_free);
  // A root from before version 3 has no way to say that it is a CA.
  const bool is_ca = constraints != nullptr
                         ? constraints->ca != 0
                         : is_root && X509_get_version(parent.get()) < X509_VERSION_3;
  if (!is_ca || !MaySignCertificates(parent))
    return Refused("invalid signature: parent certificate cannot sign this kind of certificate");
  if (constraints != nullptr && constraints->pathlen != nullptr &&
      ASN1_INTEGER_get(constraints->pathlen) < std::ssize(chain) - 1) {
    return Refused("too many intermediates for path length constraint");
  }
  return CheckSignature(chain.back(), parent);
}

// --- a whole chain ---

bool AllowsRole(const Certificate& certificate, Role role) {
  const auto usages = Extension(certificate, NID_ext_key_usage, EXTENDED_KEY_USAGE_free);
  const int wanted = role == Role::kClient ? NID_client_auth : NID_server_auth;
  const int count = sk_ASN1_OBJECT_num(usages.get());
  for (int i = 0; i < count; ++i) {
    if (IsOneOf(OBJ_obj2nid(sk_ASN1_OBJECT_value(usages.get(), i)),
                {wanted, NID_anyExtendedKeyUsage})) {
      return true;
    }
  }
  return count <= 0;
}

// Any policy will do, so policies matter only where a certificate demands that there is one.
bool HasValidPolicies(const Certificates& chain) {
  if (std::none_of(chain.begin(), chain.end(), [](const Certificate& certificate) {
        return HasExtension(certificate, NID_policy_constraints);
      })) {
    return true;
  }
  const Owned<STACK_OF(X509)> stack(sk_X509_new_null(),
                                    [](STACK_OF(X509) * s) { sk_X509_free(s); });
  for (const Certificate& certificate : chain) sk_X509_push(stack.get(), certificate.get());
  const Owned<STACK_OF(ASN1_OBJECT)> acceptable(
      sk_ASN1_OBJECT_new_null(), [](STACK_OF(ASN1_OBJECT) * s) { sk_ASN1_OBJECT_free(s); });
  sk_ASN1_OBJECT_push(acceptable.get(), OBJ_nid2obj(NID_any_policy));

  X509_POLICY_TREE* tree = nullptr;
  int is_explicit = 0;
  const int result = X509_policy_check(&tree, &is_explicit, stack.get(), acceptable.get(), 0);
  X509_policy_tree_free(tree);
  return result == X509_PCY_TREE_VALID;
}

absl::Status CheckChain(const Certificates& chain, Role role) {
  const int use = role == Role::kClient ? X509_TRUST_SSL_CLIENT : X509_TRUST_SSL_SERVER;
  if (X509_check_trust(chain.back().get(), use, 0) == X509_TRUST_REJECTED)
    return Refused("the CA's TRUSTED CERTIFICATE block does not trust it for this use");
  for (size_t i = 0; i < chain.size(); ++i) {
    if (!AllowsRole(chain[i], role))
      return Refused("certificate specifies an incompatible key usage");
    for (size_t below = 0; below < i; ++below)
      RETURN_IF_ERROR(CheckNameConstraints(chain[i], chain[below]));
  }
  return HasValidPolicies(chain) ? absl::OkStatus() : Refused("the chain has invalid policies");
}

bool Contains(const Certificates& certificates, const Certificate& wanted) {
  return std::any_of(certificates.begin(), certificates.end(), [&](const Certificate& other) {
    return X509_cmp(other.get(), wanted.get()) == 0;
  });
}

// A depth-first search over all issuers of the right name, so that an expired or re-keyed twin of
// a CA does not hide the valid one.
class ChainSearch {
 public:
  ChainSearch(const Certificates& presented, const Certificates& roots,
              const VerifyOptions& options)
      : presented_(presented), roots_(roots), options_(options), chain_{presented.front()} {}

  absl::Status Run() {
    if (Contains(roots_, chain_.front())) return CheckChain(chain_, options_.role);
    if (Extend()) return absl::OkStatus();
    RETURN_IF_ERROR(chain_error_);
    if (checks_ > kSignatureChecksMax)
      return Refused("signature check attempts limit reached while verifying certificate chain");
    return absl::UnauthenticatedError("x509: certificate signed by unknown authority" + hint_);
  }

 private:
  bool Extend() {
    for (const Certificate& root : roots_) {
      if (TryIssuer(root, /*is_root=*/true)) return true;
    }
    return std::any_of(presented_.begin() + 1, presented_.end(), [this](const Certificate& other) {
      return TryIssuer(other, /*is_root=*/false);
    });
  }

  bool TryIssuer(const Certificate& parent, bool is_root) {
    if (!NamesIssuer(chain_.back(), parent) || Contains(chain_, parent)) return false;
    if (++checks_ > kSignatureChecksMax) return false;
    if (const absl::Status fits = CheckIssuer(chain_, parent, is_root, options_.now); !fits.ok()) {
      if (!hint_.empty()) return false;
      hint_ = fmt::format(
          " (possibly because of {} while trying to verify candidate authority certificate {})",
          base::GoQuote(base::Message(fits)), base::GoQuote(CommonName(parent)));
      return false;
    }

    chain_.push_back(parent);
    const absl::Cleanup pop = [this] { chain_.pop_back(); };
    if (!is_root) return Extend();
    chain_error_ = CheckChain(chain_, options_.role);
    return chain_error_.ok();
  }

  const Certificates& presented_;
  const Certificates& roots_;
  const VerifyOptions& options_;
  Certificates chain_;
  int checks_ = 0;
  std::string hint_;          // why the first candidate issuer was refused
  absl::Status chain_error_;  // why the last chain that reached a root was refused
};

}  // namespace

absl::Status Verify(const Certificates& presented, const Certificates& roots,
                    const VerifyOptions& options) {
  if (presented.empty()) return Refused("no certificate was presented");
  // A handshake would take what is left in OpenSSL's error queue for its own failure.
  ERR_set_mark();
  const absl::Cleanup forget = [] { ERR_pop_to_mark(); };

  for (const Certificate& certificate : presented) RETURN_IF_ERROR(CheckEncoding(certificate));
  RETURN_IF_ERROR(CheckUsable(presented.front(), options.now));
  if (options.role == Role::kServer) RETURN_IF_ERROR(CheckHost(presented.front(), options.host));
  return ChainSearch(presented, roots, options).Run();
}

}  // namespace x509
