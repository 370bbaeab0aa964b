#include "net/url_matcher.h"

#include <netdb.h>

#include <algorithm>
#include <chrono>
#include <cstring>

#include "base/log.h"
#include "base/urls.h"
#include "net/sockets.h"

namespace net {

std::set<std::string> AddressesOfHost(const std::string& host) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(host.c_str(), nullptr, &hints, &found) != 0) return {};
  std::set<std::string> addresses;
  for (const addrinfo* info = found; info != nullptr; info = info->ai_next) {
    sockaddr_storage address{};
    std::memcpy(&address, info->ai_addr, info->ai_addrlen);
    addresses.insert(AddressIp(address));
  }
  ::freeaddrinfo(found);
  return addresses;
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
    entry->second = AddressesOfHost(host);
    if (!entry->second.empty()) break;
    LOG_WARN("failed to resolve URL Host", {"host", host});
    if (clock.Monotonic() >= deadline || interrupt_.WaitFor(std::chrono::seconds(1))) break;
  }
  return entry->second;
}

}  // namespace net
