// DNS SRV records, through the system's resolver. Any thread; LookupSrv blocks.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace net {

struct SrvRecord {
  std::string target;  // without the trailing dot
  uint16_t port = 0;
  uint16_t priority = 0;  // the lowest is preferred
  uint16_t weight = 0;
  bool tls = false;  // found under the -ssl name

  // "https://target:port"
  std::string Url() const;
};

// The SRV records of a DNS response, by priority, then target and port. A target of "." means "no
// such service" and is left out. DataLoss for a malformed response.
absl::StatusOr<std::vector<SrvRecord>> ParseSrvResponse(std::string_view response);

// The records of _SERVICE-ssl[-NAME]._tcp.DOMAIN if `tls`, else of _SERVICE[-NAME]._tcp.DOMAIN.
// NotFound when there are none; Unavailable when the resolver does not tell.
absl::StatusOr<std::vector<SrvRecord>> LookupSrv(std::string_view service, bool tls,
                                                 std::string_view name, std::string_view domain);

// Both kinds, those with TLS first. An error only when neither gives a record.
absl::StatusOr<std::vector<SrvRecord>> LookupEtcdSrv(std::string_view service,
                                                     std::string_view name,
                                                     std::string_view domain);

}  // namespace net
