#include "repair/peers.h"

#include <utility>

#include "api/hash_collector.h"
#include "base/bytes.h"
#include "base/go_text.h"
#include "base/status.h"
#include "base/urls.h"
#include "member/peer_responses.h"
#include "repair/service.h"
#include "repair/voucher.h"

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

absl::Status AppendBody(net::HttpClient& connection, base::File& file) {
  while (true) {
    ASSIGN_OR_RETURN(const std::string_view piece, connection.ReadSome());
    if (piece.empty()) return absl::OkStatus();
    RETURN_IF_ERROR(file.Append(piece));
  }
}

class HttpPeers final : public Peers {
 public:
  HttpPeers(const wal::Metadata& own, std::string token, net::HttpClientOptions client,
            const net::Interrupt& interrupt)
      : own_(own), token_(std::move(token)), client_(std::move(client)), interrupt_(interrupt) {}

  absl::StatusOr<std::vector<cluster::Member>> Find(
      const std::set<std::string>& urls) const override;
  absl::StatusOr<PeerState> State(const cluster::Member& peer, uint64_t index_min) const override;
  absl::StatusOr<DbDownload> OpenDb(const cluster::Member& peer, uint64_t index_min) const override;
  absl::StatusOr<mvcc::HashKv> Hash(const cluster::Member& peer,
                                    const snapshot::HashKv& own) const override;
  absl::Status Pause(base::Duration duration) const override {
    return interrupt_.WaitFor(duration) ? absl::CancelledError("interrupted") : absl::OkStatus();
  }

 private:
  struct Response {
    net::HttpResponseHead head;
    std::unique_ptr<net::HttpClient> connection;
  };
  struct Body {
    uint64_t index = 0;
    std::unique_ptr<net::HttpClient> connection;
  };
  absl::StatusOr<Response> Get(const std::vector<std::string>& urls, std::string_view path) const;
  absl::StatusOr<std::vector<cluster::Member>> MembersAt(const std::string& url) const;
  absl::StatusOr<Body> OpenAtIndex(const cluster::Member& peer, std::string_view path,
                                   uint64_t index_min) const;

  const wal::Metadata own_;
  const std::string token_;
  const net::HttpClientOptions client_;
  const net::Interrupt& interrupt_;
};

absl::StatusOr<HttpPeers::Response> HttpPeers::Get(const std::vector<std::string>& urls,
                                                   std::string_view path) const {
  absl::Status failure = absl::UnavailableError("it has no peer URL");
  for (const std::string& text : urls) {
    ASSIGN_OR_RETURN(const base::Url url, base::ParseUrl(text));
    auto connected = net::HttpClient::Connect(url, client_, interrupt_);
    if (!connected.ok()) {
      failure = connected.status();
      continue;
    }
    Response response{.connection = *std::move(connected)};
    response.connection->set_timeout(kSilenceMax);
    RETURN_IF_ERROR(response.connection->SendRequest(
        {.target = std::string(path),
         .headers = {{"X-Etcd-Cluster-ID", base::IdToHex(own_.cluster_id)},
                     {"X-Server-From", base::IdToHex(own_.node_id)},
                     {std::string(kTokenHeader), token_}}}));
    ASSIGN_OR_RETURN(response.head, response.connection->ReadHead());
    return response;
  }
  return failure;
}

absl::StatusOr<std::vector<cluster::Member>> HttpPeers::MembersAt(const std::string& url) const {
  ASSIGN_OR_RETURN(const Response response, Get({url}, "/members"));
  if (response.head.status != 200) return Refusal(response.head.status, *response.connection);
  peer::Answer answer{.status = response.head.status,
                      .cluster_id = std::string(response.head.header("X-Etcd-Cluster-ID"))};
  ASSIGN_OR_RETURN(answer.body, response.connection->ReadBody(kSmallBodyBytesMax));
  ASSIGN_OR_RETURN(member::RemoteCluster remote, member::DecodeRemoteCluster(answer));

  if (remote.cluster_id != own_.cluster_id)
    return absl::UnavailableError("it belongs to another cluster");
  const auto is_self = [this](const cluster::Member& listed) { return listed.id == own_.node_id; };
  if (std::erase_if(remote.members, is_self) == 0)
    return absl::UnavailableError("it does not list this member");
  return std::move(remote.members);
}

absl::StatusOr<std::vector<cluster::Member>> HttpPeers::Find(
    const std::set<std::string>& urls) const {
  std::string failures;
  for (const std::string& url : urls) {
    auto others = MembersAt(url);
    if (others.ok()) return others;
    failures += fmt::format("; {}: {}", url, base::Message(others.status()));
  }
  return base::MakeStatus(absl::StatusCode::kUnavailable, "no peer can be reached{}", failures);
}

absl::StatusOr<HttpPeers::Body> HttpPeers::OpenAtIndex(const cluster::Member& peer,
                                                       std::string_view path,
                                                       uint64_t index_min) const {
  uint64_t index = 0;
  for (int tries = 0; tries < kCatchUpTries; ++tries) {
    ASSIGN_OR_RETURN(Response response, Get(peer.peer_urls, path));
    if (response.head.status != 200) return Refusal(response.head.status, *response.connection);
    if (!base::ParseHexId(response.head.header(kIndexHeader), &index))
      return absl::UnavailableError("the response has no raft index");
    if (index >= index_min) return Body{index, std::move(response.connection)};
    if (interrupt_.WaitFor(kCatchUpPause)) break;
  }
  return base::MakeStatus(absl::StatusCode::kUnavailable,
                          "it has applied raft entries only up to {}, not {}", index, index_min);
}

absl::StatusOr<PeerState> HttpPeers::State(const cluster::Member& peer, uint64_t index_min) const {
  ASSIGN_OR_RETURN(const Body opened, OpenAtIndex(peer, kStatePath, index_min));
  ASSIGN_OR_RETURN(const std::string body, opened.connection->ReadBody(kStateBytesMax));
  ASSIGN_OR_RETURN(Fingerprints fingerprints, DecodeFingerprints(body));
  return PeerState{.index = opened.index, .fingerprints = std::move(fingerprints)};
}

absl::StatusOr<DbDownload> HttpPeers::OpenDb(const cluster::Member& peer,
                                             uint64_t index_min) const {
  ASSIGN_OR_RETURN(Body body, OpenAtIndex(peer, kDbPath, index_min));
  return DbDownload{body.index, [from = std::move(body.connection)](base::File& file) {
                      return AppendBody(*from, file);
                    }};
}

absl::StatusOr<mvcc::HashKv> HttpPeers::Hash(const cluster::Member& peer,
                                             const snapshot::HashKv& own) const {
  return api::AskPeerHash(peer.peer_urls, own_.cluster_id,
                          api::RevisionToAsk(own.hash_revision, own.compact_revision), client_,
                          kHashTimeMax, interrupt_);
}

}  // namespace

std::unique_ptr<Peers> NewHttpPeers(const wal::Metadata& own, std::string token,
                                    net::HttpClientOptions client,
                                    const net::Interrupt& interrupt) {
  return std::make_unique<HttpPeers>(own, std::move(token), std::move(client), interrupt);
}

}  // namespace repair
