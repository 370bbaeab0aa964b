#include "listeners.h"

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/status.h"

namespace engram {
namespace {

using base::Url;

net::ListenAddress AddressOf(const Url& url) {
  if (url.is_unix()) return net::ListenAddress::Unix(url.host_port);
  return net::ListenAddress::Tcp(
      url.host, static_cast<uint16_t>(std::strtoul(url.port.c_str(), nullptr, 10)));
}

bool AnyTls(const std::vector<Url>& urls) {
  return std::any_of(urls.begin(), urls.end(), [](const Url& url) { return url.tls(); });
}

std::vector<std::string> Hosts(const std::vector<Url>& urls) {
  std::vector<std::string> hosts;
  for (const Url& url : urls) hosts.push_back(url.host_port);
  return hosts;
}

net::TlsOptions TlsOptionsOf(const TransportSecurity& tls, const Config& config) {
  return {.cert_file = tls.cert_file,
          .key_file = tls.key_file,
          .trusted_ca_file = tls.trusted_ca_file,
          .client_cert_auth = tls.client_cert_auth,
          .allowed_common_names = tls.allowed_cn,
          .allowed_hostnames = tls.allowed_hostname,
          .crl_file = tls.crl_file,
          .min_version = config.tls_min_version.empty() ? "TLS1.2" : config.tls_min_version,
          .max_version = config.tls_max_version,
          .cipher_suites = config.cipher_suites};
}

net::SelfSignedOptions SelfSignedOptionsOf(const std::vector<Url>& urls, const Config& config,
                                           const char* kind) {
  return {.directory = config.data_dir + "/fixtures/" + kind,
          .hosts = Hosts(urls),
          .validity_years = static_cast<int>(config.self_signed_cert_validity)};
}

// Certificates made by ourselves where asked for and none are given.
absl::Status UseAutoTls(TransportSecurity* tls, const std::vector<Url>& urls, const Config& config,
                        const char* kind) {
  if (tls->auto_tls && !tls->cert_file.empty()) {
    LOG_WARN(fmt::format("ignoring {} auto TLS since certs given", kind));
    tls->auto_tls = false;
  }
  if (!tls->auto_tls || !AnyTls(urls)) return absl::OkStatus();
  ASSIGN_OR_RETURN(
      const net::CertificatePair pair,
      net::EnsureSelfSigned(SelfSignedOptionsOf(urls, config, kind), base::SystemClock().Wall()));
  tls->cert_file = pair.cert_file;
  tls->key_file = pair.key_file;
  return absl::OkStatus();
}

std::vector<CertificateFile> CertificateFilesOf(const Config& config, bool secure_clients) {
  std::vector<CertificateFile> files = {
      {"cert-file", secure_clients ? config.client_tls.cert_file : ""},
      {"peer-cert-file", config.peer_tls.cert_file},
      {"trusted-ca-file", secure_clients ? config.client_tls.trusted_ca_file : ""},
      {"peer-trusted-ca-file", config.peer_tls.trusted_ca_file},
      {"peer-client-cert-file", config.peer_tls.client_cert_file}};
  if (config.client_tls.auto_tls)
    files[0].self_signed = SelfSignedOptionsOf(config.listen_client_urls, config, "client");
  if (config.peer_tls.auto_tls)
    files[1].self_signed = SelfSignedOptionsOf(config.listen_peer_urls, config, "peer");
  std::erase_if(files, [](const CertificateFile& file) { return file.path.empty(); });
  return files;
}

// Opens a socket for each address of `urls`. `traffic` names it in the log; null is peer traffic.
absl::Status Open(net::Server& server, const std::vector<Url>& urls,
                  const net::ListenerOptions& base_options,
                  const std::shared_ptr<net::TlsServer>& tls, bool reuse_port,
                  const char* traffic) {
  // One socket for URLs that differ by scheme only.
  std::vector<std::string> done;
  for (const Url& url : urls) {
    if (std::find(done.begin(), done.end(), url.host_port) != done.end()) continue;
    done.push_back(url.host_port);
    const auto has = [&](bool secure) {
      return std::any_of(urls.begin(), urls.end(), [&](const Url& u) {
        return u.host_port == url.host_port && u.tls() == secure;
      });
    };
    net::ListenerOptions options = base_options;
    options.address = AddressOf(url);
    options.plain = has(false);
    if (has(true)) options.tls = tls;
    options.reuse_port = reuse_port;
    ASSIGN_OR_RETURN(const net::Listener* listener, server.Listen(std::move(options)));
    if (traffic == nullptr) {
      LOG_INFO("serving peer traffic", {"address", listener->address()});
    } else if (has(false)) {
      LOG_INFO("serving client traffic insecurely; this is strongly discouraged!",
               {"traffic", traffic}, {"address", listener->address()});
    } else {
      LOG_INFO("serving client traffic securely", {"traffic", traffic},
               {"address", listener->address()});
    }
  }
  return absl::OkStatus();
}

std::function<void(const net::RejectedConnection&)> LogRejected(const char* text) {
  return [text](const net::RejectedConnection& r) {
    LOG_WARN(text, {"remote-addr", r.remote_address}, {"server-name", r.server_name},
             {"error", r.error});
  };
}

}  // namespace

absl::StatusOr<TlsServers> SetUpTls(Config* config) {
  const Config& given = *config;
  TlsServers servers;
  RETURN_IF_ERROR(net::CheckTlsOptions(TlsOptionsOf(given.client_tls, given)));
  LOG_INFO("configuring peer listeners",
           {"listen-peer-urls", base::UrlTexts(given.listen_peer_urls)});
  LOG_INFO("configuring client listeners",
           {"listen-client-urls", base::UrlTexts(given.listen_client_urls)});
  RETURN_IF_ERROR(UseAutoTls(&config->client_tls, given.listen_client_urls, given, "client"));
  RETURN_IF_ERROR(UseAutoTls(&config->peer_tls, given.listen_peer_urls, given, "peer"));
  if (AnyTls(given.listen_peer_urls)) {
    if (given.peer_tls.cert_file.empty() || given.peer_tls.key_file.empty()) {
      return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                              "cannot listen on TLS for {}: KeyFile and CertFile are not presented",
                              given.listen_peer_urls.front().host_port);
    }
    net::TlsOptions tls = TlsOptionsOf(given.peer_tls, given);
    tls.check_client_san = !given.peer_tls.skip_client_san_verification;
    tls.alpn = {"http/1.1"};
    ASSIGN_OR_RETURN(servers.peer, net::TlsServer::Create(tls));
  }
  for (const auto* urls : {&given.listen_client_urls, &given.listen_client_http_urls}) {
    for (const Url& url : *urls) {
      if (url.tls() && (given.client_tls.cert_file.empty() || given.client_tls.key_file.empty())) {
        return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                                "TLS key/cert (--cert-file, --key-file) must be provided for "
                                "client url {} with HTTPS scheme",
                                url.Text());
      }
      if (!url.tls() && !given.client_tls.cert_file.empty()) {
        LOG_WARN(
            "scheme is http or unix while key and cert files are present; ignoring key and cert "
            "files",
            {"client-url", url.Text()});
      }
    }
  }
  if (AnyTls(given.listen_metrics_urls) && given.client_tls.cert_file.empty()) {
    return absl::InvalidArgumentError(
        "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url");
  }
  if (AnyTls(given.listen_client_urls) || AnyTls(given.listen_client_http_urls) ||
      AnyTls(given.listen_metrics_urls)) {
    ASSIGN_OR_RETURN(servers.client, net::TlsServer::Create(TlsOptionsOf(given.client_tls, given)));
  }
  servers.files = CertificateFilesOf(given, servers.client != nullptr);
  return servers;
}

ConnectionQuotas::ConnectionQuotas(const ResourcePlan& of)
    : plan(of), all(std::make_shared<net::ConnectionQuota>(of.connections)) {
  const auto not_for_peers =
      std::make_shared<net::ConnectionQuota>(of.client_connections + of.metrics_connections, all);
  clients = std::make_shared<net::ConnectionQuota>(of.client_connections, not_for_peers);
  metrics = std::make_shared<net::ConnectionQuota>(
      of.metrics_connections + of.client_connections / 2, not_for_peers);
}

absl::Status CheckListenUrls(const Config& config) {
  for (const Url& a : config.listen_client_urls) {
    for (const Url& b : config.listen_client_http_urls) {
      if (a.host_port == b.host_port) {
        return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                                "cannot bind both --listen-client-urls and "
                                "--listen-client-http-urls on the same url {}",
                                a.Text());
      }
    }
  }

  std::vector<net::ListenAddress> addresses;
  for (const auto* urls : {&config.listen_peer_urls, &config.listen_client_urls,
                           &config.listen_client_http_urls, &config.listen_metrics_urls}) {
    std::vector<std::string> done;  // URLs of one list that differ by scheme only share a socket
    for (const Url& url : *urls) {
      if (std::find(done.begin(), done.end(), url.host_port) != done.end()) continue;
      done.push_back(url.host_port);
      addresses.push_back(AddressOf(url));
    }
  }
  return net::CheckAddresses(addresses, config.reuse_port);
}

absl::Status ListenForPeers(net::Server& server, const Config& config, const TlsServers& tls,
                            const ConnectionQuotas& quotas, net::HttpHandler& handler) {
  server.set_on_rejected(LogRejected("rejected connection on peer endpoint"));
  net::ListenerOptions options;
  options.http = &handler;
  options.quota = quotas.all;
  // Silent connections make room for members before they have used up the members' part.
  options.unfinished_connections_max = std::min(
      options.unfinished_connections_max, quotas.plan.connections - quotas.plan.client_connections -
                                              quotas.plan.metrics_connections - 4);
  options.http2 = false;
  options.http1.output.small_bytes = UINT64_MAX;  // slow clients must not cut off members
  // A member that takes nothing for this long is given up; it comes back by itself. A body may
  // pause for longer: the disk of this member, where a snapshot goes, can be slow.
  options.http1.idle_timeout = config.raft_read_timeout;
  options.http1.read_timeout = 6 * config.raft_read_timeout;
  options.http1.write_stall_max = config.raft_write_timeout;
  return Open(server, config.listen_peer_urls, options, tls.peer, config.reuse_port, nullptr);
}

absl::Status ListenForClients(net::Server& server, const Config& config, const TlsServers& tls,
                              const ConnectionQuotas& quotas, api::Api& services) {
  server.set_on_rejected(LogRejected("rejected connection on client endpoint"));
  net::ListenerOptions client_options;
  client_options.connections_max = static_cast<uint32_t>(config.max_connections);
  client_options.quota = quotas.clients;
  client_options.grpc = &services.grpc();
  const bool split = !config.listen_client_http_urls.empty();
  if (!split) client_options.http = &services.client_http();
  client_options.http2_options.concurrent_streams_max =
      static_cast<uint32_t>(config.max_concurrent_streams);
  client_options.http2_options.client_ping_interval_min = config.grpc_keepalive_min_time;
  client_options.http2_options.keepalive_interval = config.grpc_keepalive_interval;
  client_options.http2_options.keepalive_timeout = config.grpc_keepalive_timeout;
  const char* debug = std::getenv("GODEBUG");
  client_options.http2_options.print_authority =
      debug != nullptr && std::strstr(debug, "http2debug=2") != nullptr;
  RETURN_IF_ERROR(Open(server, config.listen_client_urls, client_options, tls.client,
                       config.reuse_port, split ? "grpc" : "grpc+http"));
  if (split) {
    net::ListenerOptions http_options;
    http_options.connections_max = client_options.connections_max;
    http_options.quota = quotas.clients;
    http_options.http = &services.client_http();
    RETURN_IF_ERROR(Open(server, config.listen_client_http_urls, http_options, tls.client,
                         config.reuse_port, "http"));
  }
  return absl::OkStatus();
}

absl::Status ListenForMetrics(net::Server& server, const Config& config, const TlsServers& tls,
                              const ConnectionQuotas& quotas, api::Api& services) {
  net::ListenerOptions options;
  options.http = &services.metrics_http();
  options.quota = quotas.metrics;
  return Open(server, config.listen_metrics_urls, options, tls.client, config.reuse_port,
              "metrics");
}

}  // namespace engram
