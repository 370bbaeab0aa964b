#include "x509/name_constraints.h"

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "base/go_text.h"
#include "base/status.h"
#include "x509/extensions.h"

namespace x509 {
namespace {

// Bounds the work for one pair of certificates, whose sizes the other side chooses.
constexpr size_t kComparisonsMax = 250'000;

struct Constraints {
  AlternativeNames permitted;  // an IP constraint is an address followed by its mask
  AlternativeNames excluded;
  bool all_known = true;
};

Constraints ConstraintsOf(const Certificate& ca) {
  Constraints constraints;
  const auto extension = Extension(ca, NID_name_constraints, NAME_CONSTRAINTS_free);
  if (extension == nullptr) return constraints;
  const auto add = [&](const STACK_OF(GENERAL_SUBTREE) * subtrees, AlternativeNames * names) {
    for (int i = 0; i < sk_GENERAL_SUBTREE_num(subtrees); ++i)
      constraints.all_known &= AddName(*sk_GENERAL_SUBTREE_value(subtrees, i)->base, names);
  };
  add(extension->permittedSubtrees, &constraints.permitted);
  add(extension->excludedSubtrees, &constraints.excluded);
  return constraints;
}

size_t NameCount(const AlternativeNames& names) {
  return names.dns.size() + names.ips.size() + names.emails.size() + names.uris.size();
}

// Whether a name lies within a constraint. `excluding` says that the constraint forbids.
using Within = bool (*)(std::string_view name, std::string_view constraint, bool excluding);

// "example.com" covers itself and its subdomains, ".example.com" only the latter.
bool WithinDomain(std::string_view name, std::string_view constraint, bool excluding) {
  const std::string host = AsciiLower(name);
  const std::string domain = AsciiLower(constraint);
  if (domain.empty() || host == domain) return true;
  if (host.ends_with(domain.starts_with('.') ? domain : "." + domain)) return true;
  // A wildcard would be valid for the excluded host too.
  const size_t dot = domain.find('.');
  return excluding && host.starts_with("*.") && dot != std::string::npos &&
         host.substr(1) == domain.substr(dot);
}

bool WithinNetwork(std::string_view ip, std::string_view network, bool /*excluding*/) {
  if (network.size() != 2 * ip.size()) return false;
  for (size_t i = 0; i < ip.size(); ++i) {
    if (((ip[i] ^ network[i]) & network[ip.size() + i]) != 0) return false;
  }
  return true;
}

std::string_view DomainOfEmail(std::string_view email) {
  const size_t at = email.rfind('@');
  return at == std::string_view::npos || at == 0 ? "" : email.substr(at + 1);
}

// The part before the domain, without the quotes and backslashes that only spell it.
std::string MailboxOf(std::string_view email) {
  const std::string_view local = email.substr(0, email.rfind('@'));
  std::string plain;
  for (size_t i = 0; i < local.size(); ++i) {
    if (local[i] == '"') continue;
    if (local[i] == '\\' && i + 1 < local.size()) ++i;
    plain += local[i];
  }
  return plain;
}

bool WithinMailbox(std::string_view email, std::string_view constraint, bool excluding) {
  const size_t at = constraint.rfind('@');
  if (at == std::string_view::npos)
    return WithinDomain(DomainOfEmail(email), constraint, excluding);
  return MailboxOf(email) == MailboxOf(constraint) &&
         AsciiLower(DomainOfEmail(email)) == AsciiLower(DomainOfEmail(constraint));
}

// Empty if the URI has no host, an escaped one, or an IP address for one.
std::string_view DomainOfUri(std::string_view uri) {
  const size_t slashes = uri.find_first_of("/?#");
  if (slashes == std::string_view::npos || uri.substr(slashes, 2) != "//") return "";
  std::string_view host = uri.substr(slashes + 2);
  host = host.substr(0, host.find_first_of("/?#"));
  host = host.substr(host.rfind('@') + 1);
  host = host.substr(0, host.find(':'));
  return host.find_first_of("[%") != std::string_view::npos || !ParseIp(host).empty() ? "" : host;
}

bool WithinUriDomain(std::string_view uri, std::string_view constraint, bool excluding) {
  return WithinDomain(DomainOfUri(uri), constraint, excluding);
}

// Printable characters, in labels that are not empty.
bool IsComparableDomain(std::string_view domain) {
  return !domain.empty() && !domain.starts_with('.') && !domain.ends_with('.') &&
         domain.find("..") == std::string_view::npos &&
         std::all_of(domain.begin(), domain.end(), [](char c) { return c > ' ' && c < 127; });
}

bool IsDomainConstraint(std::string_view domain) {
  return domain.empty() || IsComparableDomain(domain.substr(domain.starts_with('.') ? 1 : 0));
}

bool IsEmailConstraint(std::string_view email) {
  if (email.find('@') == std::string_view::npos) return IsDomainConstraint(email);
  return IsComparableDomain(DomainOfEmail(email)) &&
         (email.starts_with('"') || IsComparableDomain(MailboxOf(email)));
}

bool IsUriConstraint(std::string_view host) {
  return IsDomainConstraint(host) && ParseIp(host).empty();
}

// An address and a mask of leading ones.
bool IsNetworkConstraint(std::string_view network) {
  if (network.size() != 8 && network.size() != 32) return false;
  std::string bits;
  for (const char byte : network.substr(network.size() / 2)) {
    bits += fmt::format("{:08b}", static_cast<unsigned char>(byte));
  }
  return bits.find("01") == std::string::npos;
}

absl::Status NameError(std::string_view kind, std::string_view name, std::string_view problem) {
  return base::MakeStatus(
      absl::StatusCode::kPermissionDenied,
      "x509: a root or intermediate certificate is not authorized to sign for this name: {} {} {}",
      kind, base::GoQuote(name), problem);
}

struct NameKind {
  std::string_view label;
  std::vector<std::string> AlternativeNames::*list;
  std::string_view (*domain)(std::string_view name);  // null for addresses
  Within within;
};

constexpr NameKind kNameKinds[] = {
    {"IP address", &AlternativeNames::ips, nullptr, WithinNetwork},
    {"DNS name", &AlternativeNames::dns, [](std::string_view name) { return name; }, WithinDomain},
    {"URI", &AlternativeNames::uris, DomainOfUri, WithinUriDomain},
    {"email address", &AlternativeNames::emails, DomainOfEmail, WithinMailbox},
};

absl::Status CheckName(const NameKind& kind, const std::string& name,
                       const Constraints& constraints) {
  const std::string shown = kind.domain == nullptr ? IpText(name) : name;
  if (kind.domain != nullptr && !IsComparableDomain(kind.domain(name)))
    return NameError(kind.label, shown, "cannot be matched against constraints");

  const auto within_any = [&](const std::vector<std::string>& list, bool excluding) {
    return std::any_of(list.begin(), list.end(), [&](const std::string& constraint) {
      return kind.within(name, constraint, excluding);
    });
  };
  const std::vector<std::string>& permitted = constraints.permitted.*kind.list;
  if (!permitted.empty() && !within_any(permitted, false))
    return NameError(kind.label, shown, "is not permitted by any constraint");
  if (within_any(constraints.excluded.*kind.list, true))
    return NameError(kind.label, shown, "is excluded by a constraint");
  return absl::OkStatus();
}

}  // namespace

bool HasOnlyKnownConstraints(const Certificate& ca) { return ConstraintsOf(ca).all_known; }

bool HasWellFormedConstraints(const Certificate& ca) {
  const auto well_formed = [](const AlternativeNames& names) {
    return std::ranges::all_of(names.dns, IsDomainConstraint) &&
           std::ranges::all_of(names.ips, IsNetworkConstraint) &&
           std::ranges::all_of(names.emails, IsEmailConstraint) &&
           std::ranges::all_of(names.uris, IsUriConstraint);
  };
  const Constraints constraints = ConstraintsOf(ca);
  return well_formed(constraints.permitted) && well_formed(constraints.excluded);
}

absl::Status CheckNameConstraints(const Certificate& ca, const Certificate& issued) {
  if (!HasExtension(ca, NID_name_constraints)) return absl::OkStatus();
  const Constraints constraints = ConstraintsOf(ca);
  const AlternativeNames names = AlternativeNamesOf(issued);
  if (NameCount(names) * (NameCount(constraints.permitted) + NameCount(constraints.excluded)) >
      kComparisonsMax) {
    return absl::PermissionDeniedError("x509: too many names and name constraints to compare");
  }
  for (const NameKind& kind : kNameKinds) {
    for (const std::string& name : names.*kind.list)
      RETURN_IF_ERROR(CheckName(kind, name, constraints));
  }
  return absl::OkStatus();
}

}  // namespace x509
