#include "repair/caller.h"

#include <algorithm>
#include <set>

#include "base/go_text.h"
#include "base/status.h"
#include "base/urls.h"
#include "net/url_matcher.h"
#include "x509/pem_files.h"

namespace repair {
namespace {

bool NamesAnyHost(const x509::Certificate& certificate, const std::vector<std::string>& urls) {
  return std::any_of(urls.begin(), urls.end(), [&](const std::string& text) {
    const auto url = base::ParseUrl(text);
    return url.ok() && x509::IsValidFor(certificate, url->host);
  });
}

// The address of a Unix socket is "".
std::set<std::string> AddressesOfUrls(const std::vector<std::string>& urls) {
  std::set<std::string> addresses;
  for (const std::string& text : urls) {
    const auto url = base::ParseUrl(text);
    if (!url.ok()) continue;
    addresses.merge(url->is_unix() ? std::set<std::string>{""} : net::AddressesOfHost(url->host));
  }
  return addresses;
}

absl::Status CheckSourceAddress(const net::ConnectionInfo& caller, const cluster::Member& claimed) {
  if (AddressesOfUrls(claimed.peer_urls).contains(caller.remote_ip)) return absl::OkStatus();
  return base::MakeStatus(absl::StatusCode::kUnauthenticated,
                          "{} is not an address of the member's peer URLs; connect from one, or "
                          "use a peer certificate for its host",
                          caller.remote_ip);
}

}  // namespace

absl::Status CheckCaller(const net::ConnectionInfo& caller, const cluster::Member& claimed,
                         const OwnIdentity& own, const auth::Policy& policy) {
  if (caller.certificate == nullptr) {
    if (!policy.enabled) return CheckSourceAddress(caller, claimed);
    return absl::UnauthenticatedError("with auth enabled, a source address is no proof");
  }

  ASSIGN_OR_RETURN(const x509::Certificates own_chain,
                   x509::ReadCertificates(own.client.tls.cert_file));
  const std::string& name = caller.common_name;
  const bool named_as_member =
      !name.empty() && (name == claimed.name || name == x509::CommonName(own_chain.front()));
  // One CA may sign both peers and clients, and a client may run on a member's host.
  const auto account = policy.accounts.find(name);
  if (account != policy.accounts.end() && !account->second->is_admin && !named_as_member) {
    return base::MakeStatus(absl::StatusCode::kUnauthenticated,
                            "the certificate is that of the user {}, not of a member",
                            base::GoQuote(name));
  }

  if (NamesAnyHost(caller.certificate, claimed.peer_urls)) return absl::OkStatus();
  // With --peer-client-cert-file, say, no member's certificate names its host.
  if (named_as_member || !NamesAnyHost(own_chain.front(), own.peer_urls))
    return CheckSourceAddress(caller, claimed);
  return absl::UnauthenticatedError(
      "the certificate is not valid for a host of the member's peer URLs");
}

}  // namespace repair
