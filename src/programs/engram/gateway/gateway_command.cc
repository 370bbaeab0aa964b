#include "gateway_command.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <csignal>
#include <cstdio>
#include <set>
#include <utility>
#include <vector>

#include "../notify.h"
#include "base/go_text.h"
#include "base/log.h"
#include "base/status.h"
#include "base/urls.h"
#include "flags.h"
#include "net/http_client.h"
#include "net/tcp_proxy.h"
#include "net/url_matcher.h"

namespace engram {
namespace {

using engramctl::FlagType;

constexpr engramctl::FlagSpec kGatewayFlags[] = {
    {.name = "listen-addr", .default_value = "127.0.0.1:23790", .help = "address to listen on"},
    {.name = "endpoints",
     .type = FlagType::kStringList,
     .default_value = "127.0.0.1:2379",
     .help = "client addresses of the members"},
    {.name = "discovery-srv", .help = "DNS domain whose SRV records name the endpoints"},
    {.name = "discovery-srv-name", .help = "suffix of the SRV name"},
    {.name = "insecure-discovery",
     .type = FlagType::kBool,
     .help = "use SRV records without TLS too, and verify no certificates"},
    {.name = "trusted-ca-file", .help = "CA file for verifying the endpoints of SRV records"},
    {.name = "retry-delay",
     .type = FlagType::kDuration,
     .default_value = "1m",
     .help = "how long a failed endpoint is avoided"}};

// "host:port", with or without a scheme. An empty host is every local address.
absl::StatusOr<net::SrvRecord> ParseHostPort(std::string_view text) {
  const size_t scheme = text.find("://");
  std::string_view address = scheme == std::string_view::npos ? text : text.substr(scheme + 3);
  if (address.ends_with('/')) address.remove_suffix(1);
  const auto url = base::ParseUrl(
      fmt::format("http://{}{}", address.starts_with(':') ? "0.0.0.0" : "", address));
  net::SrvRecord parsed;
  if (url.ok()) {
    const char* const end = url->port.data() + url->port.size();
    const auto [stop, error] = std::from_chars(url->port.data(), end, parsed.port);
    parsed.target = url->host;
    if (error == std::errc() && stop == end) return parsed;
  }
  return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                          "error parsing endpoint {}: expected host:port", base::GoQuote(text));
}

// Those that show a certificate for the domain; DNS alone proves nothing.
std::vector<net::SrvRecord> VerifiedEndpoints(std::vector<net::SrvRecord> records,
                                              const engramctl::FlagSet& flags) {
  const net::Interrupt never;
  const net::HttpClientOptions options{.tls = {.trusted_ca_file = flags.String("trusted-ca-file"),
                                               .server_name = flags.String("discovery-srv")}};
  std::erase_if(records, [&](const net::SrvRecord& record) {
    const auto url = base::ParseUrl(record.Url());
    absl::Status status = record.tls ? url.status() : absl::InvalidArgumentError("no TLS");
    if (status.ok()) status = net::HttpClient::Connect(*url, options, never).status();
    if (status.ok()) return false;
    LOG_WARN("failed to validate discovered endpoint", {"endpoint", record.Url()},
             {"error", status});
    return true;
  });
  return records;
}

absl::StatusOr<std::vector<net::SrvRecord>> GatewayEndpoints(const engramctl::FlagSet& flags) {
  std::vector<net::SrvRecord> endpoints;
  if (const std::string& domain = flags.String("discovery-srv"); !domain.empty()) {
    ASSIGN_OR_RETURN(endpoints,
                     net::LookupEtcdSrv("etcd-client", flags.String("discovery-srv-name"), domain));
    if (!flags.Bool("insecure-discovery"))
      endpoints = VerifiedEndpoints(std::move(endpoints), flags);
    if (!endpoints.empty()) return endpoints;
    // The default endpoint may be another cluster.
    if (!flags.Changed("endpoints")) return absl::NotFoundError("no endpoints found");
  }
  for (const std::string& text : flags.List("endpoints")) {
    ASSIGN_OR_RETURN(net::SrvRecord endpoint, ParseHostPort(text));
    endpoints.push_back(std::move(endpoint));
  }
  if (endpoints.empty()) return absl::NotFoundError("no endpoints found");
  return endpoints;
}

// A gateway that connects to itself does so without end.
absl::Status CheckNoLoop(const std::set<std::string>& listen_ips, uint16_t listen_port,
                         const std::vector<net::SrvRecord>& endpoints) {
  const bool everywhere = listen_ips.contains("0.0.0.0") || listen_ips.contains("::");
  for (const net::SrvRecord& endpoint : endpoints) {
    if (endpoint.port != listen_port) continue;
    for (const std::string& ip : net::AddressesOfHost(endpoint.target)) {
      const bool own =
          listen_ips.contains(ip) ||
          (everywhere && net::CheckAddresses({net::ListenAddress::Tcp(ip, 0)}, false).ok());
      if (!own) continue;
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "endpoint {}:{} should not resolve to the gateway listen addr",
                              endpoint.target, endpoint.port);
    }
  }
  return absl::OkStatus();
}

absl::Status StartGateway(const engramctl::FlagSet& flags) {
  ASSIGN_OR_RETURN(std::vector<net::SrvRecord> endpoints, GatewayEndpoints(flags));
  const auto listen = ParseHostPort(flags.String("listen-addr"));
  RETURN_IF_ERROR(base::Annotate(listen.status(), "--listen-addr"));
  const std::set<std::string> ips = net::AddressesOfHost(listen->target);
  if (ips.empty()) return absl::NotFoundError("failed to resolve listen host: " + listen->target);
  RETURN_IF_ERROR(CheckNoLoop(ips, listen->port, endpoints));
  const std::string& host = listen->target == "localhost" ? listen->target : *ips.begin();
  ASSIGN_OR_RETURN(const auto sockets,
                   net::ListenOn(net::ListenAddress::Tcp(host, listen->port), false));

  std::vector<std::string> names;
  names.reserve(endpoints.size());
  for (const net::SrvRecord& endpoint : endpoints) names.push_back(net::HostPortOf(endpoint));
  // The first process of a container gets no default action for a signal.
  if (::getpid() == 1) {
    for (const int number : {SIGTERM, SIGINT}) std::signal(number, [](int) { ::_exit(0); });
  }
  NotifyReady();
  LOG_INFO("ready to proxy client requests", {"endpoints", names});
  net::RunTcpProxy(sockets, std::move(endpoints), flags.Duration("retry-delay"));
}

}  // namespace

int RunGateway(std::span<const std::string> args, std::string_view program) {
  engramctl::FlagSet flags;
  flags.Add(kGatewayFlags);
  absl::Status status = flags.Parse(args);
  if (status.ok() && (flags.help_wanted() || flags.words().empty())) {
    fmt::print(
        "Forward TCP connections to the members of a cluster.\n\n"
        "Usage:\n  {} gateway start [flags]\n\nFlags:\n{}",
        program, engramctl::DescribeFlags(flags));
    return 0;
  }
  if (status.ok() && flags.words() != std::vector<std::string>{"start"}) {
    status = base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "unknown command {}; use \"{} gateway start\"",
                              base::GoQuote(flags.words().back()), program);
  }
  std::signal(SIGPIPE, SIG_IGN);
  if (status.ok()) status = StartGateway(flags);
  fmt::print(stderr, "Error: {}\n", base::Message(status));
  return 1;
}

}  // namespace engram
