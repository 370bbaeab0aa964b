#include "discovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/go_text.h"
#include "base/ids.h"
#include "base/log.h"
#include "base/status.h"
#include "cluster/membership.h"
#include "net/grpc_once.h"
#include "net/srv.h"
#include "net/url_matcher.h"
#include "proto/kv.pb.h"
#include "proto/rpc.pb.h"

namespace engram {
namespace {

namespace pb = etcdserverpb;

constexpr base::Duration kDiscoveryPoll = std::chrono::milliseconds(500);
constexpr base::Duration kDiscoveryBackoffMax = std::chrono::seconds(8);
constexpr base::Duration kSrvResolvePatience = std::chrono::seconds(30);

absl::Status DiscoveryRefused(const std::string& text) {
  return absl::FailedPreconditionError(text);
}

void AppendClusterEntry(std::string_view entry, std::string* cluster) {
  cluster->append(cluster->empty() ? "" : ",").append(entry);
}

// Records name no members. Ids derive from URLs alone, so the others get numbers for names.
absl::Status DiscoverBySrv(const net::Interrupt& interrupted, Config* config) {
  ASSIGN_OR_RETURN(
      const std::vector<net::SrvRecord> records,
      net::LookupEtcdSrv("etcd-server", config->discovery_srv_name, config->discovery_srv));
  const std::vector<std::string> advertised = base::UrlTexts(config->initial_advertise_peer_urls);
  net::UrlMatcher matcher(kSrvResolvePatience, interrupted);
  // Then there is no need to wait for the names of the others to resolve.
  const bool listed_verbatim =
      std::all_of(advertised.begin(), advertised.end(), [&records](const std::string& own) {
        return std::any_of(records.begin(), records.end(),
                           [&own](const net::SrvRecord& record) { return record.Url() == own; });
      });
  const auto is_own = [&](const std::string& url) {
    return std::any_of(advertised.begin(), advertised.end(), [&](const std::string& own) {
      return listed_verbatim ? own == url : matcher.SameUrls({own}, {url});
    });
  };

  std::string cluster;
  bool found_self = false;
  int number = 0;
  for (net::SrvRecord record : records) {
    const std::string url = record.Url();
    if (record.tls && config->peer_tls.trusted_ca_file.empty())
      config->peer_tls.server_name = config->discovery_srv;  // DNS alone vouches for the target
    std::string name = config->name;
    if (is_own(url)) {
      found_self = true;
    } else {
      record.tls = !record.tls;
      if (is_own(record.Url())) {
        return DiscoveryRefused(fmt::format(
            "the SRV record for {} has another scheme than --initial-advertise-peer-urls", url));
      }
      while (name == config->name) name = std::to_string(number++);
    }
    const std::string entry = fmt::format("{}={}", name, url);
    LOG_INFO("got bootstrap from DNS for etcd-server", {"node", entry});
    AppendClusterEntry(entry, &cluster);
  }
  if (!found_self) {
    return DiscoveryRefused(
        fmt::format("cannot find local etcd member {} in SRV records: none of {} leads to "
                    "--initial-advertise-peer-urls",
                    base::GoQuote(config->name), cluster));
  }
  config->initial_cluster = std::move(cluster);
  return absl::OkStatus();
}

// A client of the discovery service that outlasts its outages.
class DiscoveryClient {
 public:
  DiscoveryClient(const Config& config, std::vector<base::Url> endpoints,
                  const net::Interrupt& interrupted)
      : config_(config), endpoints_(std::move(endpoints)), interrupted_(interrupted) {}

  // Tries the endpoints in turn until one responds. Both kinds of calls may be repeated.
  absl::Status Call(std::string_view path, const google::protobuf::MessageLite& request,
                    google::protobuf::MessageLite* response) {
    base::Duration backoff = kDiscoveryPoll;
    for (size_t attempt = 1;; ++attempt) {
      const bool had_token = !token_.empty();
      absl::Status status = LogIn();
      if (status.ok()) status = CallOnce(path, request, response);
      if (status.ok()) return status;
      token_.clear();  // it may have expired, and another member may not know it
      if (!had_token && !absl::IsUnavailable(status) && !absl::IsDeadlineExceeded(status))
        return base::Annotate(status, "discovery service " + endpoint().Text());
      LOG_WARN("retry connecting to discovery service", {"endpoint", endpoint().Text()},
               {"error", status});
      current_ = (current_ + 1) % endpoints_.size();
      const bool tried_all = attempt % endpoints_.size() == 0;
      RETURN_IF_ERROR(Pause(tried_all ? backoff : base::Duration{}));
      if (tried_all) backoff = std::min(2 * backoff, kDiscoveryBackoffMax);
    }
  }

  absl::Status Pause(base::Duration duration) const {
    if (interrupted_.WaitFor(duration)) return absl::CancelledError("interrupted");
    return absl::OkStatus();
  }

 private:
  const base::Url& endpoint() const { return endpoints_[current_]; }

  absl::Status LogIn() {
    if (config_.discovery_user.empty() || !token_.empty()) return absl::OkStatus();
    pb::AuthenticateRequest request;
    request.set_name(config_.discovery_user);
    request.set_password(config_.discovery_password);
    pb::AuthenticateResponse response;
    absl::Status status = CallOnce("/etcdserverpb.Auth/Authenticate", request, &response);
    if (base::Message(status) == "etcdserver: authentication is not enabled")
      return absl::OkStatus();
    token_ = response.token();
    return status;
  }

  absl::Status CallOnce(std::string_view path, const google::protobuf::MessageLite& request,
                        google::protobuf::MessageLite* response) const {
    const auto or_a_minute = [](base::Duration timeout) {
      return timeout > base::Duration{} ? timeout : base::Duration(std::chrono::minutes(1));
    };
    const std::string message = request.SerializeAsString();
    const auto received =
        net::CallGrpcOnce(endpoint(), {.path = path, .message = message, .token = token_},
                          {.connect_timeout = or_a_minute(config_.discovery_dial_timeout),
                           .tls = {.cert_file = config_.discovery_cert,
                                   .key_file = config_.discovery_key,
                                   .trusted_ca_file = config_.discovery_cacert,
                                   .skip_verify = config_.discovery_insecure_skip_tls_verify}},
                          or_a_minute(config_.discovery_request_timeout), interrupted_);
    RETURN_IF_ERROR(received.status());
    return response->ParseFromString(*received) ? absl::OkStatus()
                                                : absl::InternalError("malformed response");
  }

  const Config& config_;
  const std::vector<base::Url> endpoints_;  // not empty
  const net::Interrupt& interrupted_;
  size_t current_ = 0;
  std::string token_;
};

absl::StatusOr<std::vector<base::Url>> DiscoveryEndpoints(const Config& config) {
  const bool tls = !config.discovery_insecure_transport || !config.discovery_cert.empty() ||
                   !config.discovery_cacert.empty();
  std::vector<base::Url> urls;
  for (const std::string& endpoint : config.discovery_endpoints) {
    const bool bare = endpoint.find("://") == std::string::npos;
    auto url = base::ParseUrl(!bare ? endpoint : (tls ? "https://" : "http://") + endpoint);
    if (!url.ok()) return base::Annotate(url.status(), "--discovery-endpoints");
    urls.push_back(*std::move(url));
  }
  return urls;
}

absl::StatusOr<int64_t> ReadClusterSize(DiscoveryClient& client, const std::string& key) {
  pb::RangeRequest request;
  request.set_key(key);
  pb::RangeResponse response;
  RETURN_IF_ERROR(client.Call("/etcdserverpb.KV/Range", request, &response));
  if (response.kvs().empty()) {
    return DiscoveryRefused(
        fmt::format("discovery: size key not found: put the number of members in {}", key));
  }
  const std::string& text = response.kvs(0).value();
  int64_t size = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), size);
  if (error != std::errc() || end != text.data() + text.size() || size <= 0) {
    return DiscoveryRefused(fmt::format("discovery: size key is bad: {} is {}", key,
                                        base::GoQuote(text.substr(0, 40))));
  }
  return size;
}

struct Registrations {
  std::string cluster;  // as --initial-cluster
  int64_t count = 0;
  bool has_self = false;
};

// The first `size` members that registered under `folder`. FailedPrecondition when there are that
// many without `own_key`.
absl::StatusOr<Registrations> ReadRegistrations(DiscoveryClient& client, const std::string& folder,
                                                int64_t size, const std::string& own_key) {
  pb::RangeRequest request;
  request.set_key(folder + "/");
  request.set_range_end(folder + "0");  // '0' follows '/'
  request.set_sort_target(pb::RangeRequest::CREATE);
  request.set_sort_order(pb::RangeRequest::ASCEND);
  pb::RangeResponse response;
  RETURN_IF_ERROR(client.Call("/etcdserverpb.KV/Range", request, &response));

  Registrations found;
  std::set<std::string> names;
  for (const mvccpb::KeyValue& kv : response.kvs()) {
    if (found.count == size) break;
    if (kv.value().find('=') == std::string::npos) continue;  // as etcd's members do
    constexpr std::string_view kBlanks = " \t\r\n";
    const size_t first = kv.value().find_first_not_of(kBlanks);
    const std::string entry =
        kv.value().substr(first, kv.value().find_last_not_of(kBlanks) + 1 - first);
    const auto member = cluster::ParseInitialCluster(entry);
    if (!member.ok() || member->size() != 1)
      return DiscoveryRefused("discovery: invalid peer URL in " + base::GoQuote(kv.key()));
    // They would be taken for one member with several URLs.
    if (!names.insert(member->begin()->first).second) {
      return DiscoveryRefused(
          fmt::format("discovery: two members are named {}: give each its own --name, and use a "
                      "new --discovery-token",
                      base::GoQuote(member->begin()->first)));
    }
    AppendClusterEntry(entry, &found.cluster);
    ++found.count;
    found.has_self = found.has_self || kv.key() == own_key;
  }
  if (found.count == size && !found.has_self)
    return DiscoveryRefused("discovery: cluster is full: its members are " + found.cluster);
  return found;
}

absl::Status DiscoverByService(const net::Interrupt& interrupted, Config* config) {
  if (config->initial_cluster_state == "existing") {
    return DiscoveryRefused(
        "discovery only creates clusters: to join one, add the member and use --initial-cluster");
  }
  ASSIGN_OR_RETURN(std::vector<base::Url> endpoints, DiscoveryEndpoints(*config));
  DiscoveryClient client(*config, std::move(endpoints), interrupted);
  std::string_view token = config->discovery_token;
  while (token.starts_with('/')) token.remove_prefix(1);
  while (token.ends_with('/')) token.remove_suffix(1);
  const std::string root = fmt::format("/_etcd/registry/{}/", token);
  const std::string folder = root + "members";
  const std::vector<std::string> urls = base::UrlTexts(config->initial_advertise_peer_urls);
  pb::PutRequest own;
  own.set_key(folder + "/" + base::IdToHex(base::MemberId(urls, config->discovery_token)));
  for (const std::string& url : urls)
    AppendClusterEntry(config->name + "=" + url, own.mutable_value());

  ASSIGN_OR_RETURN(const int64_t size, ReadClusterSize(client, root + "_config/size"));
  RETURN_IF_ERROR(ReadRegistrations(client, folder, size, own.key()).status());
  pb::PutResponse registered;
  RETURN_IF_ERROR(client.Call("/etcdserverpb.KV/Put", own, &registered));

  for (int64_t logged = -1;;) {
    ASSIGN_OR_RETURN(Registrations found, ReadRegistrations(client, folder, size, own.key()));
    if (found.count == size) {
      LOG_INFO("discovery joined cluster successfully", {"cluster", found.cluster});
      config->initial_cluster = std::move(found.cluster);
      config->initial_cluster_token = config->discovery_token;
      return absl::OkStatus();
    }
    if (std::exchange(logged, found.count) != found.count) {
      LOG_INFO("waiting for peers from discovery service", {"clusterSize", size},
               {"found-peers", found.count});
    }
    RETURN_IF_ERROR(client.Pause(kDiscoveryPoll));
  }
}

}  // namespace

absl::Status DiscoverCluster(const net::Interrupt& interrupted, Config* config) {
  if (!config->discovery_endpoints.empty()) return DiscoverByService(interrupted, config);
  if (!config->discovery_srv.empty()) return DiscoverBySrv(interrupted, config);
  if (config->discovery_v2_url.empty() || config->IsGiven("initial-cluster"))
    return absl::OkStatus();
  // Otherwise each member would found a cluster of its own.
  return DiscoveryRefused(
      "v2 discovery is not supported: replace --discovery with --discovery-endpoints and "
      "--discovery-token, or with --initial-cluster");
}

}  // namespace engram
