#include "net/srv.h"

#include <arpa/nameser.h>
#include <fmt/format.h>
#include <netdb.h>
#include <netinet/in.h>
#include <resolv.h>

#include <algorithm>
#include <array>
#include <tuple>
#include <utility>

#include "base/status.h"

namespace net {
namespace {

constexpr size_t kDnsResponseBytesMax = 65535;
constexpr size_t kSrvNumbersBytes = 6;  // priority, weight and port precede the target

uint16_t BigEndian16(const unsigned char* bytes) {
  return static_cast<uint16_t>(bytes[0] << 8 | bytes[1]);
}

// A target becomes part of URLs and of comma-separated lists.
bool IsHostName(std::string_view name) {
  return std::all_of(name.begin(), name.end(), [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
           c == '.' || c == '_';
  });
}

}  // namespace

std::string SrvRecord::Url() const {
  return fmt::format("{}://{}:{}", tls ? "https" : "http", target, port);
}

absl::StatusOr<std::vector<SrvRecord>> ParseSrvResponse(std::string_view response) {
  const auto malformed = [] { return absl::DataLossError("malformed DNS response"); };
  ns_msg message;
  if (response.size() > kDnsResponseBytesMax ||
      ns_initparse(reinterpret_cast<const unsigned char*>(response.data()),
                   static_cast<int>(response.size()), &message) != 0) {
    return malformed();
  }
  std::vector<SrvRecord> records;
  for (int i = 0; i < ns_msg_count(message, ns_s_an); ++i) {
    ns_rr record;
    if (ns_parserr(&message, ns_s_an, i, &record) != 0) return malformed();
    if (ns_rr_type(record) != ns_t_srv) continue;  // a CNAME on the way
    const unsigned char* data = ns_rr_rdata(record);
    std::array<char, NS_MAXDNAME> target{};
    if (ns_rr_rdlen(record) <= kSrvNumbersBytes ||
        ns_name_uncompress(ns_msg_base(message), ns_msg_end(message), data + kSrvNumbersBytes,
                           target.data(), target.size()) < 0) {
      return malformed();
    }
    std::string host(target.data());
    if (host.ends_with('.')) host.pop_back();
    if (!IsHostName(host)) return malformed();
    if (host.empty()) continue;
    records.push_back({.target = std::move(host),
                       .port = BigEndian16(data + 4),
                       .priority = BigEndian16(data),
                       .weight = BigEndian16(data + 2)});
  }
  std::sort(records.begin(), records.end(), [](const SrvRecord& a, const SrvRecord& b) {
    return std::tie(a.priority, a.target, a.port) < std::tie(b.priority, b.target, b.port);
  });
  return records;
}

absl::StatusOr<std::vector<SrvRecord>> LookupSrv(std::string_view service, bool tls,
                                                 std::string_view name, std::string_view domain) {
  const std::string query = fmt::format("_{}{}{}{}._tcp.{}", service, tls ? "-ssl" : "",
                                        name.empty() ? "" : "-", name, domain);
  const std::string context = "lookup " + query;
  std::string response(kDnsResponseBytesMax, '\0');
  const int length =
      res_search(query.c_str(), ns_c_in, ns_t_srv,
                 reinterpret_cast<unsigned char*>(response.data()), kDnsResponseBytesMax);
  if (length < 0 && h_errno != HOST_NOT_FOUND && h_errno != NO_DATA)
    return absl::UnavailableError(context + ": the DNS server failed or did not respond");
  if (length < 0) return absl::NotFoundError(context + ": no such host");

  auto records =
      ParseSrvResponse(std::string_view(response).substr(0, static_cast<size_t>(length)));
  if (!records.ok()) return base::Annotate(records.status(), context);
  if (records->empty()) return absl::NotFoundError(context + ": no such host");
  for (SrvRecord& record : *records) record.tls = tls;
  return records;
}

absl::StatusOr<std::vector<SrvRecord>> LookupEtcdSrv(std::string_view service,
                                                     std::string_view name,
                                                     std::string_view domain) {
  auto secure = LookupSrv(service, /*tls=*/true, name, domain);
  auto plain = LookupSrv(service, /*tls=*/false, name, domain);
  if (!secure.ok() && !plain.ok()) {
    return base::MakeStatus(plain.status().code(), "dns lookup errors: {} and {}",
                            base::Message(secure.status()), base::Message(plain.status()));
  }
  if (!secure.ok()) return plain;
  if (plain.ok()) secure->insert(secure->end(), plain->begin(), plain->end());
  return secure;
}

}  // namespace net
