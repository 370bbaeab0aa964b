#include "switchover/members.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/split.h"
#include "base/status.h"
#include "base/urls.h"
#include "client/methods.h"
#include "proto/rpc.pb.h"
#include "recover/api_server.h"
#include "switchover/facts.h"
#include "switchover/kubeadm_config.h"
#include "web/client.h"

namespace switchover {
namespace {

using engine::Fleet;
using engine::MemberClient;
using engine::Node;

constexpr client::CallOptions kSwitchCall{.timeout = std::chrono::seconds(30), .fail_fast = true};

absl::StatusOr<MemberClient> ClientOf(const Fleet& fleet, const Node& node) {
  return fleet.Connect(node.destination, node.setup, node.host.files);
}

absl::StatusOr<engine::Response> ServingThrough(const MemberClient& member) {
  absl::StatusOr<engine::Response> response = member.Query();
  if (!response.ok()) return absl::UnavailableError("its member does not respond");
  if (!response->quorum) return absl::UnavailableError("its member has no quorum");
  return response;
}

// The first of the listeners that serve /metrics.
absl::StatusOr<base::Url> MetricsUrlOf(const Node& node) {
  const bundle::StaticPod server = ServerFlagsOf(node);
  for (const char* flag : {"listen-metrics-urls", "listen-client-http-urls"}) {
    const std::string urls = server.Flag(flag);
    for (const std::string_view text : base::SplitAtCommas(urls)) {
      absl::StatusOr<base::Url> url = base::ParseUrl(text);
      if (!url.ok() || url->is_unix()) continue;
      if (url->host == "0.0.0.0" || url->host == "::") url->host = "127.0.0.1";
      return url;
    }
  }
  const std::vector<std::string>& urls = node.setup.member.client_urls;
  return base::ParseUrl(urls.empty() ? "http://127.0.0.1:2379" : urls.front());
}

absl::Status CompareOnce(const Fleet& fleet, Nodes nodes) {
  std::vector<absl::StatusOr<MemberClient>> clients(nodes.size());
  std::vector<engine::Response> responses(nodes.size());
  const std::vector<absl::Status> asked = engine::InParallel(nodes.size(), [&](size_t i) {
    clients[i] = ClientOf(fleet, nodes[i]);
    RETURN_IF_ERROR(clients[i].status());
    ASSIGN_OR_RETURN(responses[i], ServingThrough(*clients[i]));
    return absl::OkStatus();
  });
  std::vector<std::pair<const MemberClient*, engine::Response*>> serving;
  for (size_t i = 0; i < nodes.size(); ++i) {
    RETURN_IF_ERROR(base::Annotate(asked[i], nodes[i].name));
    serving.emplace_back(&*clients[i], &responses[i]);
  }
  engine::CompareData(serving, nodes.size());
  for (size_t i = 0; i < nodes.size(); ++i) {
    switch (responses[i].agreement) {
      case engine::Agreement::kUndisputed:
        continue;
      case engine::Agreement::kUnknown:
        if (absl::IsPermissionDenied(responses[i].hashed)) {
          return base::MakeStatus(absl::StatusCode::kPermissionDenied,
                                  "{}: only a user with the root role may ask for its hash",
                                  nodes[i].name);
        }
        return base::MakeStatus(absl::StatusCode::kUnavailable,
                                "the data of {} cannot be compared with the others'{}{}",
                                nodes[i].name, responses[i].hashed.ok() ? "" : ": ",
                                base::Message(responses[i].hashed));
      default:
        return base::MakeStatus(
            absl::StatusCode::kDataLoss,
            "the data of {} differs from that of another member: run `engram-keeper recover`",
            nodes[i].name);
    }
  }
  return absl::OkStatus();
}

absl::Status AskForDowngrade(const Fleet& fleet, const Node& node,
                             etcdserverpb::DowngradeRequest::DowngradeAction action,
                             const std::string& version) {
  ASSIGN_OR_RETURN(const MemberClient member, ClientOf(fleet, node));
  etcdserverpb::DowngradeRequest request;
  request.set_action(action);
  request.set_version(version);
  return member.client().Call(client::kDowngrade, request, kSwitchCall).status();
}

}  // namespace

absl::StatusOr<engine::Response> Serving(const Fleet& fleet, const Node& node) {
  ASSIGN_OR_RETURN(const MemberClient member, ClientOf(fleet, node));
  return ServingThrough(member);
}

absl::StatusOr<Server> AskServer(const Fleet& fleet, const Node& node) {
  ASSIGN_OR_RETURN(const base::Url url, MetricsUrlOf(node));
  ASSIGN_OR_RETURN(const auto tunnel,
                   engine::Tunnel::Open(fleet.remote(node.destination), url.host, url.port));
  web::Request request{.url = fmt::format("{}://{}/metrics", url.scheme, tunnel->address())};
  request.connect_timeout = request.timeout;  // it includes an ssh login
  if (url.tls()) {
    // ssh has authenticated the host. Its certificate need not name the listener's address.
    request.tls = {.cert_pem = engine::ContentOf(node.host.files, node.setup.tls.cert_file),
                   .key_pem = engine::ContentOf(node.host.files, node.setup.tls.key_file),
                   .skip_verify = true};
  }
  const absl::StatusOr<web::Response> page = web::Client().Send(request);
  if (std::optional<Server> server = page.ok() ? ServerOfMetrics(page->body) : std::nullopt)
    return *std::move(server);
  return base::MakeStatus(
      absl::StatusCode::kUnavailable, "{}/metrics does not say which server runs ({})", url.Text(),
      page.ok() ? fmt::format("HTTP {}", page->status) : std::string(base::Message(page.status())));
}

absl::StatusOr<bool> IsDowngrading(const Fleet& fleet, const Node& node) {
  ASSIGN_OR_RETURN(const MemberClient member, ClientOf(fleet, node));
  RETURN_IF_ERROR(ServingThrough(member).status());  // so it has applied the newest change
  ASSIGN_OR_RETURN(const auto status, member.client().Call(client::kStatus, {}, kSwitchCall));
  return status.downgradeinfo().enabled();
}

absl::Status ApiServerIsReady(const Fleet& fleet, const Node& node) {
  if (!node.setup.api_server) return absl::OkStatus();
  ASSIGN_OR_RETURN(const recover::ApiClient server,
                   recover::ConnectApi(fleet, node.destination, node.setup, node.host.files));
  return recover::IsReady(server.api);
}

absl::StatusOr<nlohmann::json> ReadKubeadmConfig(const apiserver::Client& api) {
  constexpr long kNoSuchObject = 404;
  ASSIGN_OR_RETURN(const web::Response answer, api.Ask(kKubeadmConfigPath));
  if (answer.status == kNoSuchObject) return absl::StatusOr<nlohmann::json>(absl::in_place);
  return api.Get(kKubeadmConfigPath);
}

absl::Status TryWrite(const Fleet& fleet, const Node& node) {
  constexpr int64_t kLeaseSeconds = 60;
  ASSIGN_OR_RETURN(const MemberClient member, ClientOf(fleet, node));
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_ttl(kLeaseSeconds);
  ASSIGN_OR_RETURN(const auto lease, member.client().Call(client::kLeaseGrant, grant, kSwitchCall));
  etcdserverpb::LeaseRevokeRequest revoke;
  revoke.set_id(lease.id());
  return member.client().Call(client::kLeaseRevoke, revoke, kSwitchCall).status();
}

absl::Status AwaitEqualData(const Fleet& fleet, Nodes nodes) {
  absl::Status verdict;
  const auto is_compared = [&] {
    verdict = CompareOnce(fleet, nodes);
    const bool is_final = absl::IsDataLoss(verdict) || absl::IsPermissionDenied(verdict);
    return is_final ? absl::OkStatus() : verdict;
  };
  RETURN_IF_ERROR(fleet.Await(is_compared));
  return verdict;
}

absl::StatusOr<bool> HandOver(const Fleet& fleet, const Node& node, const Node& heir) {
  bool has_led = false;
  const auto hands_over = [&]() -> absl::Status {
    ASSIGN_OR_RETURN(const MemberClient member, ClientOf(fleet, node));
    ASSIGN_OR_RETURN(const engine::Response response, ServingThrough(member));
    if (response.leader != response.member_id) return absl::OkStatus();
    has_led = true;
    etcdserverpb::MoveLeaderRequest request;
    request.set_targetid(heir.member.id);
    return base::Annotate(member.client().Call(client::kMoveLeader, request, kSwitchCall).status(),
                          "it does not hand the leadership to " + heir.name);
  };
  RETURN_IF_ERROR(fleet.Await(hands_over));
  return has_led;
}

absl::Status Downgrade(const Fleet& fleet, Nodes nodes, Version series) {
  // It is refused for some seconds after the last member was upgraded.
  const auto enables = [&]() -> absl::Status {
    ASSIGN_OR_RETURN(const bool enabled, IsDowngrading(fleet, nodes.front()));
    if (enabled) return absl::OkStatus();
    return AskForDowngrade(fleet, nodes.front(), etcdserverpb::DowngradeRequest::ENABLE,
                           series.SeriesText());
  };
  RETURN_IF_ERROR(fleet.Await(enables));
  for (const Node& node : nodes) {
    const absl::Status lowered = fleet.Await([&]() -> absl::Status {
      ASSIGN_OR_RETURN(const engine::Response response, Serving(fleet, node));
      if (VersionOf(response.storage_version) == series) return absl::OkStatus();
      return absl::UnavailableError("its storage version is still " + response.storage_version);
    });
    RETURN_IF_ERROR(base::Annotate(lowered, node.name));
  }
  return absl::OkStatus();
}

absl::Status CancelDowngrade(const Fleet& fleet, const Node& node) {
  return fleet.Await([&]() -> absl::Status {
    ASSIGN_OR_RETURN(const bool enabled, IsDowngrading(fleet, node));
    if (!enabled) return absl::OkStatus();
    return AskForDowngrade(fleet, node, etcdserverpb::DowngradeRequest::CANCEL, "");
  });
}

}  // namespace switchover
