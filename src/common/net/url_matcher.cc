#include "net/url_matcher.h"

#include <algorithm>
#include <chrono>

#include "base/log.h"
#include "base/urls.h"
#include "net/lookup.h"

namespace net {
namespace {

constexpr base::Duration kOnlyLookupPatience = std::chrono::seconds(30);
constexpr base::Duration kLookupRetryPause = std::chrono::seconds(1);

// As AddressIp spells them.
std::set<std::string> IpsOf(const Addresses& addresses) {
  std::set<std::string> ips;
  if (!addresses.ok()) return ips;
  for (std::string_view ip : *addresses) {
    if (ip.starts_with("::ffff:") && ip.find('.') != std::string_view::npos) ip.remove_prefix(7);
    ips.emplace(ip.substr(0, ip.find('%')));
  }
  return ips;
}

}  // namespace

std::set<std::string> AddressesOfHost(const std::string& host) {
  return IpsOf(AwaitAddresses(host, kOnlyLookupPatience, [] { return false; }));
}

UrlMatcher::UrlMatcher(base::Duration patience, const Interrupt& interrupt)
    : patience_(patience), interrupt_(interrupt) {}

bool UrlMatcher::SameUrls(std::vector<std::string> a, std::vector<std::string> b) {
  if (a.size() != b.size()) return false;
  for (const bool resolve : {false, true}) {
    std::erase_if(a, [&](const std::string& url) {
      const auto partner = std::find_if(b.begin(), b.end(), [&](const std::string& other) {
        return resolve ? SamePlace(url, other) : url == other;
      });
      if (partner == b.end()) return false;
      b.erase(partner);
      return true;
    });
  }
  return a.empty();
}

bool UrlMatcher::SamePlace(const std::string& a, const std::string& b) {
  const auto first = base::ParseUrl(a);
  const auto second = base::ParseUrl(b);
  if (!first.ok() || !second.ok() || first->is_unix() || first->scheme != second->scheme ||
      first->port != second->port) {
    return false;
  }
  LookUp(second->host);  // meanwhile
  const std::set<std::string>& ours = Resolve(first->host);
  const std::set<std::string>& theirs = Resolve(second->host);
  return std::any_of(ours.begin(), ours.end(),
                     [&theirs](const std::string& address) { return theirs.contains(address); });
}

const std::set<std::string>& UrlMatcher::Resolve(const std::string& host) {
  const auto [entry, is_new] = addresses_.try_emplace(host);
  if (!is_new) return entry->second;
  const base::Clock& clock = base::SystemClock();
  const base::Duration deadline = deadline_.value_or(clock.Monotonic() + patience_);
  deadline_ = deadline;
  while (true) {
    const base::Duration patience = patience_ > base::Duration{} ? patience_ : kOnlyLookupPatience;
    entry->second = IpsOf(AwaitAddresses(host, patience, [this] { return interrupt_.is_set(); }));
    if (!entry->second.empty()) break;
    LOG_WARN("failed to resolve URL Host", {"host", host});
    if (clock.Monotonic() + kLookupRetryPause > deadline || interrupt_.WaitFor(kLookupRetryPause))
      break;
  }
  return entry->second;
}

}  // namespace net
