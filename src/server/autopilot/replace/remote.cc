#include "replace/remote.h"

#include <algorithm>
#include <future>
#include <map>
#include <utility>

#include "base/go_text.h"
#include "base/input_file.h"
#include "base/status.h"
#include "base/urls.h"
#include "cluster/alarm_text.h"
#include "lease/lessor.h"
#include "member/errors.h"
#include "net/grpc_once.h"
#include "proto/rpc.pb.h"

namespace replace {
namespace {

namespace pb = etcdserverpb;
using Message = google::protobuf::MessageLite;

constexpr base::Duration kPromptTimeout = std::chrono::milliseconds(300);
constexpr base::Duration kViewPollInterval = std::chrono::milliseconds(5);
constexpr base::Duration kReadTimeout = std::chrono::seconds(3);
constexpr base::Duration kChangeTimeout = std::chrono::seconds(10);
constexpr size_t kMembersBytesMax = 1 << 20;
constexpr size_t kCredentialsBytesMax = 4096;

bool IsAuthError(const absl::Status& status) {
  return absl::IsPermissionDenied(status) || absl::IsUnauthenticated(status) ||
         base::Message(status).starts_with("etcdserver: user name is empty") ||
         base::Message(status).starts_with("etcdserver: authentication failed");
}

cluster::Member MemberOf(const pb::Member& member) {
  return {.id = member.id(),
          .peer_urls = {member.peerurls().begin(), member.peerurls().end()},
          .is_learner = member.islearner(),
          .name = member.name(),
          .client_urls = {member.clienturls().begin(), member.clienturls().end()}};
}

class Remote final : public Others {
 public:
  Remote(RemoteOptions options, const Callers& callers, const net::Interrupt& interrupt)
      : options_(std::move(options)), callers_(callers), interrupt_(interrupt) {}

  std::vector<PeerView> Views(const std::set<std::string>& peer_urls) override {
    return AskPeerPorts(peer_urls, /*is_prompt=*/false);
  }
  std::vector<PeerView> PromptViews(const std::set<std::string>& peer_urls) override {
    return AskPeerPorts(peer_urls, /*is_prompt=*/true);
  }

  std::vector<PeerCall> RecentCalls() override { return callers_.Recent(); }

  absl::StatusOr<Quorum> AskQuorum(const std::string& client_url) override {
    pb::MemberListRequest request;
    request.set_linearizable(true);
    pb::MemberListResponse list;
    RETURN_IF_ERROR(Call(client_url, "Cluster/MemberList", request, &list, Kind::kRead));
    pb::StatusResponse status;
    RETURN_IF_ERROR(
        Call(client_url, "Maintenance/Status", pb::StatusRequest(), &status, Kind::kRead));
    Quorum quorum{.client_url = client_url,
                  .cluster = {.cluster_id = list.header().cluster_id()},
                  .db_bytes = static_cast<uint64_t>(std::max<int64_t>(status.dbsize(), 0)),
                  .commit_index = status.raftindex(),
                  .term = status.raftterm()};
    for (const std::string& error : status.errors()) {
      if (error == cluster::kDisputedError) quorum.disputed = true;
      const auto alarm = cluster::AlarmInError(error);
      if (alarm.has_value() && alarm->is_corrupt()) quorum.corrupt.insert(alarm->member_id);
    }
    for (const pb::Member& member : list.members()) {
      quorum.cluster.members.push_back(MemberOf(member));
      if (!member.islearner()) continue;
      ASSIGN_OR_RETURN(const bool has_lease, HasLease(client_url, PromotionLeaseOf(member.id())));
      if (has_lease) quorum.future_voters.insert(member.id());
    }
    return quorum;
  }

  absl::StatusOr<uint64_t> MemberIdAt(const std::string& client_url) override {
    pb::StatusResponse status;
    RETURN_IF_ERROR(
        Call(client_url, "Maintenance/Status", pb::StatusRequest(), &status, Kind::kRead));
    return status.header().member_id();
  }

  absl::Status Remove(const std::string& client_url, uint64_t id) override {
    pb::MemberRemoveRequest request;
    request.set_id(id);
    pb::MemberRemoveResponse response;
    absl::Status status =
        Call(client_url, "Cluster/MemberRemove", request, &response, Kind::kChange);
    return IsRefusal(status) ? absl::FailedPreconditionError(status.message()) : status;
  }

  absl::StatusOr<uint64_t> AddLearner(const std::string& client_url,
                                      const std::vector<std::string>& peer_urls) override {
    pb::MemberAddRequest request;
    request.set_islearner(true);
    for (const std::string& url : peer_urls) request.add_peerurls(url);
    pb::MemberAddResponse response;
    RETURN_IF_ERROR(Call(client_url, "Cluster/MemberAdd", request, &response, Kind::kChange));
    return response.member().id();
  }

  absl::Status Promote(const std::string& client_url, uint64_t id) override {
    RETURN_IF_ERROR(MemberIdAt(client_url).status());  // finds the way to connect
    pb::MemberPromoteRequest request;
    request.set_id(id);
    pb::MemberPromoteResponse response;
    return Call(client_url, "Cluster/MemberPromote", request, &response, Kind::kChange);
  }

  absl::Status GrantLease(const std::string& client_url, int64_t lease,
                          base::Duration ttl) override {
    pb::LeaseGrantRequest request;
    request.set_id(lease);
    request.set_ttl(ttl / std::chrono::seconds(1));
    pb::LeaseGrantResponse response;
    absl::Status status = Call(client_url, "Lease/LeaseGrant", request, &response, Kind::kChange);
    return status == lease::LeaseExistsError() ? absl::OkStatus() : status;
  }

  absl::Status RevokeLease(const std::string& client_url, int64_t lease) override {
    pb::LeaseRevokeRequest request;
    request.set_id(lease);
    pb::LeaseRevokeResponse response;
    absl::Status status = Call(client_url, "Lease/LeaseRevoke", request, &response, Kind::kChange);
    return status == lease::LeaseNotFoundError() ? absl::OkStatus() : status;
  }

  absl::Status DisarmCorrupt(const std::string& client_url, uint64_t id) override {
    pb::AlarmRequest request;
    request.set_action(pb::AlarmRequest::DEACTIVATE);
    request.set_memberid(id);
    request.set_alarm(pb::CORRUPT);
    pb::AlarmResponse response;
    return Call(client_url, "Maintenance/Alarm", request, &response, Kind::kChange);
  }

  absl::Status Pause(base::Duration duration) override {
    return interrupt_.WaitFor(duration) ? absl::CancelledError("interrupted") : absl::OkStatus();
  }

 private:
  enum class Kind : uint8_t { kRead, kChange };

  absl::StatusOr<bool> HasLease(const std::string& client_url, int64_t lease) {
    pb::LeaseTimeToLiveRequest request;
    request.set_id(lease);
    pb::LeaseTimeToLiveResponse response;
    RETURN_IF_ERROR(Call(client_url, "Lease/LeaseTimeToLive", request, &response, Kind::kRead));
    return response.grantedttl() > 0;
  }

  std::vector<PeerView> AskPeerPorts(const std::set<std::string>& urls, bool is_prompt) const {
    const base::Duration begun = base::SystemClock().Monotonic();
    net::Interrupt enough;
    std::vector<std::future<absl::StatusOr<PeerView>>> calls;
    calls.reserve(urls.size());
    for (const std::string& url : urls) {
      calls.push_back(
          std::async(std::launch::async, [this, &url, &enough] { return ViewAt(url, enough); }));
    }

    std::vector<PeerView> views;
    for (size_t ended = 0; ended < calls.size() && !interrupt_.is_set();) {
      // Once half have failed, the others are no quorum.
      const bool may_end = is_prompt && (!views.empty() || 2 * ended >= calls.size());
      if (may_end && base::SystemClock().Monotonic() - begun >= kPromptTimeout) break;
      for (auto& call : calls) {
        if (!call.valid() || call.wait_for(kViewPollInterval) != std::future_status::ready)
          continue;
        ++ended;
        if (absl::StatusOr<PeerView> view = call.get(); view.ok())
          views.push_back(*std::move(view));
      }
    }
    enough.Set();
    std::ranges::sort(views, {}, &PeerView::url);
    return views;
  }

  absl::StatusOr<PeerView> ViewAt(const std::string& text, const net::Interrupt& enough) const {
    ASSIGN_OR_RETURN(const base::Url url, base::ParseUrl(text));
    ASSIGN_OR_RETURN(net::HttpAnswer response,
                     net::FetchOnce(url, {.target = "/members"}, options_.peer_client, kReadTimeout,
                                    kMembersBytesMax, enough));
    ASSIGN_OR_RETURN(member::RemoteCluster cluster,
                     member::DecodeRemoteCluster(
                         {.status = response.head.status,
                          .cluster_id = std::string(response.head.header("X-Etcd-Cluster-ID")),
                          .body = std::move(response.body)}));
    return PeerView{.url = text, .cluster = std::move(cluster)};
  }

  // Begins with the certificate that worked last. A change is sent again with another one only if
  // it was certainly not made.
  absl::Status Call(const std::string& text, std::string_view method, const Message& request,
                    Message* response, Kind kind) {
    ASSIGN_OR_RETURN(const base::Url url, base::ParseUrl(text));
    absl::Status failure;
    const size_t count = url.tls() ? options_.clients.size() : 1;
    for (size_t i = 0; i < count; ++i) {
      const size_t client = (last_client_ + i) % options_.clients.size();
      absl::Status status = LogIn(url, client);
      if (status.ok() && kind == Kind::kChange && i > 0) status = Probe(url, client);
      const bool sent = status.ok();
      if (sent) status = Send(url, client, method, request, response, kind);
      if (status.ok()) {
        last_client_ = client;
        return status;
      }
      tokens_.erase(url.Text());
      const bool reached = base::Message(status).starts_with("etcdserver: ") ||
                           absl::IsDeadlineExceeded(status) || (sent && kind == Kind::kChange);
      if (reached && !IsAuthError(status)) return status;
      if (failure.ok() || IsAuthError(status)) failure = status;
    }
    if (!IsAuthError(failure)) return failure;
    return base::MakeStatus(absl::StatusCode::kPermissionDenied,
                            "auth is enabled, and autopilot needs the credentials of a user with "
                            "the root role ({}). {}",
                            base::Message(failure), options_.credentials_advice);
  }

  absl::Status Probe(const base::Url& url, size_t client) {
    pb::StatusResponse status;
    return Send(url, client, "Maintenance/Status", pb::StatusRequest(), &status, Kind::kRead);
  }

  absl::Status LogIn(const base::Url& url, size_t client) {
    if (options_.credentials == nullptr || tokens_.contains(url.Text())) return absl::OkStatus();
    const absl::StatusOr<Credentials> read = options_.credentials();
    if (!read.ok()) return absl::PermissionDeniedError(read.status().message());
    pb::AuthenticateRequest request;
    request.set_name(read->user);
    request.set_password(read->password);
    pb::AuthenticateResponse response;
    absl::Status status = Send(url, client, "Auth/Authenticate", request, &response, Kind::kChange);
    if (!status.ok() && base::Message(status) != "etcdserver: authentication is not enabled")
      return status;
    tokens_[url.Text()] = response.token();
    return absl::OkStatus();
  }

  absl::Status Send(const base::Url& url, size_t client, std::string_view method,
                    const Message& request, Message* response, Kind kind) const {
    const std::string path = fmt::format("/etcdserverpb.{}", method);
    const std::string message = request.SerializeAsString();
    const auto token = tokens_.find(url.Text());
    ASSIGN_OR_RETURN(
        const std::string received,
        net::CallGrpcOnce(url,
                          {.path = path,
                           .message = message,
                           .token = token == tokens_.end() ? std::string_view() : token->second},
                          options_.clients[client],
                          kind == Kind::kRead ? kReadTimeout : kChangeTimeout, interrupt_));
    if (response->ParseFromString(received)) return absl::OkStatus();
    return absl::InternalError("the response cannot be parsed");
  }

  const RemoteOptions options_;
  const Callers& callers_;
  const net::Interrupt& interrupt_;
  size_t last_client_ = 0;
  std::map<std::string, std::string> tokens_;  // by client URL; empty if auth is not enabled
};

}  // namespace

absl::StatusOr<Credentials> ReadCredentials(const std::string& path) {
  ASSIGN_OR_RETURN(const std::string text, base::ReadInputFile(path, kCredentialsBytesMax));
  const std::string line = text.substr(0, text.find_first_of("\r\n"));
  const size_t colon = line.find(':');
  if (colon == std::string::npos)
    return absl::InvalidArgumentError(base::GoQuote(path) + " does not hold USER:PASSWORD");
  return Credentials{.user = line.substr(0, colon), .password = line.substr(colon + 1)};
}

bool IsRefusal(const absl::Status& status) {
  return absl::IsNotFound(status) || absl::IsFailedPrecondition(status) ||
         base::Message(status) == base::Message(member::UnhealthyError()) ||
         base::Message(status) == base::Message(member::NotEnoughStartedError());
}

std::unique_ptr<Others> NewRemote(RemoteOptions options, const Callers& callers,
                                  const net::Interrupt& interrupt) {
  return std::make_unique<Remote>(std::move(options), callers, interrupt);
}

}  // namespace replace
