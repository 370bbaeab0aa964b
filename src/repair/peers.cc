#include "repair/peers.h"

#include <nlohmann/json.hpp>
#include <utility>

#include "api/hash_comparison.h"
#include "base/bytes.h"
#include "base/go_text.h"
#include "base/status.h"
#include "base/urls.h"
#include "repair/service.h"

namespace repair {
namespace {

constexpr base::Duration kSilenceMax = std::chrono::seconds(10);
constexpr base::Duration kHashTimeMax = std::chrono::minutes(2);
constexpr base::Duration kCatchUpPause = std::chrono::milliseconds(100);
constexpr int kCatchUpTries = 30;
constexpr size_t kSmallBodyBytesMax = 1 << 20;
constexpr size_t kStateBytesMax = 256 << 20;  // 32 million leases

absl::Status Refusal(int http_status, net::HttpClient& connection) {
  if (http_status == 404) return absl::UnimplementedError("it is etcd, or an older Engram");
  ASSIGN_OR_RETURN(const std::string body, connection.ReadBody(kSmallBodyBytesMax));
  return base::MakeStatus(absl::StatusCode::kUnavailable, "HTTP {} {}", http_status,
                          base::GoQuote(body.substr(0, 200)));
}

}  // namespace

absl::Status DbDownload::SaveTo(base::File& file) {
  while (true) {
    ASSIGN_OR_RETURN(const std::string_view piece, connection->ReadSome());
    if (piece.empty()) return file.Sync();
    RETURN_IF_ERROR(file.Append(piece));
  }
}

absl::StatusOr<Peers::Response> Peers::Get(const std::vector<std::string>& urls,
                                           std::string_view path, const std::string& body) const {
  absl::Status failure = absl::UnavailableError("it has no peer URL");
  for (const std::string& text : urls) {
    ASSIGN_OR_RETURN(const base::Url url, base::ParseUrl(text));
    auto connected = net::HttpClient::Connect(url, client_, interrupt_);
    if (!connected.ok()) {
      failure = connected.status();
      continue;
    }
    Response response{.connection = *std::move(connected)};
    response.connection->set_timeout(body.empty() ? kSilenceMax : kHashTimeMax);
    RETURN_IF_ERROR(response.connection->SendRequest(
        {.target = std::string(path),
         .headers = {{"X-Etcd-Cluster-ID", base::IdToHex(own_.cluster_id)},
                     {"X-Server-From", base::IdToHex(own_.node_id)}},
         .body = body}));
    ASSIGN_OR_RETURN(response.head, response.connection->ReadHead());
    return response;
  }
  return failure;
}

absl::StatusOr<std::vector<cluster::Member>> Peers::MembersAt(const std::string& url) const {
  ASSIGN_OR_RETURN(const Response response, Get({url}, "/members"));
  if (response.head.status != 200) return Refusal(response.head.status, *response.connection);
  if (response.head.header("X-Etcd-Cluster-ID") != base::IdToHex(own_.cluster_id))
    return absl::UnavailableError("it belongs to another cluster");
  ASSIGN_OR_RETURN(const std::string body, response.connection->ReadBody(kSmallBodyBytesMax));

  const auto not_too_deep = [](int depth, nlohmann::json::parse_event_t, const nlohmann::json&) {
    return depth <= 4;
  };
  const auto list = nlohmann::json::parse(body, not_too_deep, /*allow_exceptions=*/false);
  if (!list.is_array()) return absl::UnavailableError("the response is not a list of members");
  std::vector<cluster::Member> others;
  for (const nlohmann::json& item : list) {
    ASSIGN_OR_RETURN(cluster::Member member, cluster::DecodeMember(item.dump()));
    if (member.id != own_.node_id) others.push_back(std::move(member));
  }
  if (others.size() == list.size()) return absl::UnavailableError("it does not list this member");
  return others;
}

absl::StatusOr<std::vector<cluster::Member>> Peers::Find(const std::set<std::string>& urls) const {
  std::string failures;
  for (const std::string& url : urls) {
    auto others = MembersAt(url);
    if (others.ok()) return others;
    failures += fmt::format("; {}: {}", url, base::Message(others.status()));
  }
  return base::MakeStatus(absl::StatusCode::kUnavailable, "no peer can be reached{}", failures);
}

absl::StatusOr<DbDownload> Peers::OpenAtIndex(const cluster::Member& peer, std::string_view path,
                                              uint64_t index_min) const {
  uint64_t index = 0;
  for (int tries = 0; tries < kCatchUpTries; ++tries) {
    ASSIGN_OR_RETURN(Response response, Get(peer.peer_urls, path));
    if (response.head.status != 200) return Refusal(response.head.status, *response.connection);
    if (!base::ParseHexId(response.head.header(kIndexHeader), &index))
      return absl::UnavailableError("the response has no raft index");
    if (index >= index_min) return DbDownload{index, std::move(response.connection)};
    if (interrupt_.WaitFor(kCatchUpPause)) break;
  }
  return base::MakeStatus(absl::StatusCode::kUnavailable,
                          "it has applied raft entries only up to {}, not {}", index, index_min);
}

absl::StatusOr<PeerState> Peers::State(const cluster::Member& peer, uint64_t index_min) const {
  ASSIGN_OR_RETURN(const DbDownload opened, OpenAtIndex(peer, kStatePath, index_min));
  ASSIGN_OR_RETURN(const std::string body, opened.connection->ReadBody(kStateBytesMax));
  ASSIGN_OR_RETURN(Fingerprints fingerprints, DecodeFingerprints(body));
  return PeerState{.index = opened.index, .fingerprints = std::move(fingerprints)};
}

absl::StatusOr<DbDownload> Peers::OpenDb(const cluster::Member& peer, uint64_t index_min) const {
  return OpenAtIndex(peer, kDbPath, index_min);
}

absl::StatusOr<mvcc::HashKv> Peers::Hash(const cluster::Member& peer, int64_t revision) const {
  ASSIGN_OR_RETURN(const Response response, Get(peer.peer_urls, "/members/hashkv",
                                                fmt::format(R"({{"revision":{}}})", revision)));
  ASSIGN_OR_RETURN(const std::string body, response.connection->ReadBody(kSmallBodyBytesMax));
  return api::ParsePeerHash(response.head.status, body, revision);
}

}  // namespace repair
