// Whether URLs that are spelled differently lead to the same place, as a member must know when it
// finds itself among the others. Blocks on the resolver; one thread at a time.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/clock.h"
#include "net/http_client.h"

namespace net {

// The IP addresses of a host name or literal, as text; empty when it does not resolve.
std::set<std::string> AddressesOfHost(const std::string& host);

class UrlMatcher {
 public:
  // A name that does not resolve is tried again each second, since the record of a new host may be
  // late: for `patience` in all, or until `interrupt`, which outlives the matcher, is set.
  // Without patience there is one lookup, which may take 30 s.
  UrlMatcher(base::Duration patience, const Interrupt& interrupt);

  // Whether the URLs pair off: equal, or with the same scheme and port and an address in common.
  // Equal ones cause no lookup.
  bool SameUrls(std::vector<std::string> a, std::vector<std::string> b);

 private:
  bool SamePlace(const std::string& a, const std::string& b);
  const std::set<std::string>& Resolve(const std::string& host);

  const base::Duration patience_;
  const Interrupt& interrupt_;
  std::optional<base::Duration> deadline_;                  // monotonic; from the first lookup on
  std::map<std::string, std::set<std::string>> addresses_;  // by host
};

}  // namespace net
