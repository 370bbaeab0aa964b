#include "x509/certificate.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include <array>
#include <cctype>
#include <ctime>
#include <limits>
#include <optional>

#include "base/status.h"
#include "x509/extensions.h"

namespace x509 {
namespace {

// An IPv4 address equals its mapped IPv6 form.
std::string_view Unmapped(std::string_view ip) {
  constexpr std::string_view kMapped("\0\0\0\0\0\0\0\0\0\0\xff\xff", 12);
  return ip.size() == 16 && ip.starts_with(kMapped) ? ip.substr(kMapped.size()) : ip;
}

// Labels of letters, digits, '_' and, after their first character, '-'.
bool IsHostName(std::string_view name) {
  char previous = '.';
  for (const char c : name) {
    const bool word = std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '_';
    if (!word && (previous == '.' || (c != '.' && c != '-'))) return false;
    previous = c;
  }
  return previous != '.';
}

// Both are in lower case. A wildcard is a whole first label, and stands for one label.
bool CoversHost(std::string_view pattern, std::string_view host) {
  const std::string_view relative = host.substr(0, host.size() - (host.ends_with('.') ? 1 : 0));
  const bool wildcard = pattern.starts_with("*.");
  if (!IsHostName(relative) || !IsHostName(pattern.substr(wildcard ? 2 : 0)))
    return pattern == host && !relative.empty();
  if (!wildcard) return pattern == relative;
  const size_t dot = relative.find('.');
  return dot != std::string_view::npos && relative.substr(dot) == pattern.substr(1);
}

std::string_view EncodedName(const X509_NAME* name) {
  const unsigned char* der = nullptr;
  size_t length = 0;
  if (X509_NAME_get0_der(name, &der, &length) != 1) return {};
  return {reinterpret_cast<const char*>(der), length};
}

std::optional<int64_t> UnixSeconds(const ASN1_TIME* time) {
  tm parts{};
  if (ASN1_TIME_to_tm(time, &parts) != 1) return std::nullopt;
  return ::timegm(&parts);
}

}  // namespace

Certificate Share(X509* certificate) {
  if (certificate == nullptr || X509_up_ref(certificate) != 1) return nullptr;
  return {certificate, X509_free};
}

absl::StatusOr<Certificates> ParseCertificates(std::string_view pem) {
  Certificates certificates;
  if (pem.empty()) return certificates;
  const Owned<BIO> input(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free_all);
  const auto no_password = [](char*, int, int, void*) { return -1; };
  ERR_clear_error();
  while (X509* next = PEM_read_bio_X509_AUX(input.get(), nullptr, no_password, nullptr))
    certificates.emplace_back(next, X509_free);

  const bool at_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
  ERR_clear_error();
  if (at_end) return certificates;
  return base::MakeStatus(absl::StatusCode::kInvalidArgument, "x509: certificate {} is malformed",
                          certificates.size() + 1);
}

bool AddName(const GENERAL_NAME& name, AlternativeNames* names) {
  switch (name.type) {
    case GEN_DNS:
      names->dns.push_back(BytesOf(name.d.dNSName));
      return true;
    case GEN_IPADD:
      names->ips.push_back(BytesOf(name.d.iPAddress));
      return true;
    case GEN_EMAIL:
      names->emails.push_back(BytesOf(name.d.rfc822Name));
      return true;
    case GEN_URI:
      names->uris.push_back(BytesOf(name.d.uniformResourceIdentifier));
      return true;
    default:
      return false;
  }
}

AlternativeNames AlternativeNamesOf(const Certificate& certificate) {
  const auto list = Extension(certificate, NID_subject_alt_name, GENERAL_NAMES_free);
  AlternativeNames names;
  for (int i = 0; i < sk_GENERAL_NAME_num(list.get()); ++i)
    AddName(*sk_GENERAL_NAME_value(list.get(), i), &names);
  return names;
}

std::string ParseIp(std::string_view text) {
  const std::string terminated(text);
  std::array<char, 16> bytes{};
  if (::inet_pton(AF_INET, terminated.c_str(), bytes.data()) == 1) return {bytes.data(), 4};
  if (::inet_pton(AF_INET6, terminated.c_str(), bytes.data()) == 1) return {bytes.data(), 16};
  return "";
}

std::string IpText(std::string_view bytes) {
  const std::string_view ip = Unmapped(bytes);
  std::array<char, INET6_ADDRSTRLEN> text{"?"};
  if (ip.size() == 4 || ip.size() == 16)
    ::inet_ntop(ip.size() == 4 ? AF_INET : AF_INET6, ip.data(), text.data(), INET6_ADDRSTRLEN);
  return text.data();
}

std::string CommonName(const Certificate& certificate) {
  const X509_NAME* subject = X509_get_subject_name(certificate.get());
  int last = -1;
  for (int i = -1; (i = X509_NAME_get_index_by_NID(subject, NID_commonName, i)) >= 0;) last = i;
  if (last < 0) return "";

  unsigned char* utf8 = nullptr;
  const int length =
      ASN1_STRING_to_UTF8(&utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
  if (length < 0) return "";
  std::string name(reinterpret_cast<const char*>(utf8), static_cast<size_t>(length));
  OPENSSL_free(utf8);
  return name;
}

bool IsValidFor(const Certificate& certificate, std::string_view host) {
  const AlternativeNames names = AlternativeNamesOf(certificate);
  const bool bracketed = host.starts_with('[') && host.ends_with(']');
  const std::string ip = ParseIp(bracketed ? host.substr(1, host.size() - 2) : host);
  if (!ip.empty()) {
    return std::any_of(names.ips.begin(), names.ips.end(),
                       [&](const std::string& own) { return Unmapped(own) == Unmapped(ip); });
  }
  return std::any_of(names.dns.begin(), names.dns.end(), [&](const std::string& pattern) {
    return CoversHost(AsciiLower(pattern), AsciiLower(host));
  });
}

bool NamesIssuer(const Certificate& child, const Certificate& parent) {
  return EncodedName(X509_get_issuer_name(child.get())) ==
         EncodedName(X509_get_subject_name(parent.get()));
}

Validity ValidityOf(const Certificate& certificate) {
  return {.not_before = UnixSeconds(X509_get0_notBefore(certificate.get()))
                            .value_or(std::numeric_limits<int64_t>::max()),
          .not_after = UnixSeconds(X509_get0_notAfter(certificate.get())).value_or(0)};
}

std::string DateText(int64_t seconds) {
  const time_t time = seconds;
  tm utc{};
  std::array<char, 32> text{};
  if (::gmtime_r(&time, &utc) == nullptr) return "a malformed date";
  return {text.data(), std::strftime(text.data(), text.size(), "%Y-%m-%dT%H:%M:%SZ", &utc)};
}

}  // namespace x509
