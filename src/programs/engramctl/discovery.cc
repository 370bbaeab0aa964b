#include "discovery.h"

#include "net/srv.h"

namespace engramctl {

absl::StatusOr<std::vector<std::string>> DiscoverEndpoints(std::string_view domain,
                                                           std::string_view name,
                                                           bool accept_insecure) {
  const auto records = accept_insecure ? net::LookupEtcdSrv("etcd-client", name, domain)
                                       : net::LookupSrv("etcd-client", /*tls=*/true, name, domain);
  if (!records.ok()) return records.status();
  std::vector<std::string> endpoints;
  endpoints.reserve(records->size());
  for (const net::SrvRecord& record : *records) endpoints.push_back(record.Url());
  return endpoints;
}

}  // namespace engramctl
