#include "member/peer_client.h"

#include <nlohmann/json.hpp>
#include <utility>

#include "base/status.h"
#include "base/wire.h"
#include "member/errors.h"
#include "member/views.h"
#include "proto/rpc.pb.h"

namespace member {
namespace {

namespace pb = etcdserverpb;

absl::Status UnexpectedResponse(const peer::Answer& response) {
  return base::MakeStatus(absl::StatusCode::kUnavailable, "unexpected response with status {}",
                          response.status);
}

peer::Question ProtobufPost(std::string path, std::string body) {
  return {.method = "POST",
          .path = std::move(path),
          .headers = {{"Content-Type", "application/protobuf"}},
          .body = std::move(body)};
}

absl::StatusOr<cluster::Version> DecodeServerVersion(const peer::Answer& response) {
  const auto json = nlohmann::json::parse(response.body, nullptr, /*allow_exceptions=*/false);
  const auto server = json.find("etcdserver");
  if (response.status != 200 || server == json.end() || !server->is_string())
    return UnexpectedResponse(response);
  return cluster::ParseVersion(server->get<std::string>());
}

absl::StatusOr<int64_t> DecodeRenewal(const peer::Answer& response) {
  if (response.status == 404) return 0;
  pb::LeaseKeepAliveResponse renewal;
  if (response.status != 200 || !renewal.ParseFromString(response.body))
    return UnexpectedResponse(response);
  return renewal.ttl();
}

absl::StatusOr<std::optional<LeaseTtl>> DecodeTimeToLive(const peer::Answer& response) {
  if (response.status == 404) return std::optional<LeaseTtl>();
  const std::optional<std::string_view> inner = BytesField(response.body, 1);
  pb::LeaseTimeToLiveResponse ttl;
  if (response.status != 200 || !inner.has_value() ||
      !ttl.ParseFromArray(inner->data(), static_cast<int>(inner->size()))) {
    return UnexpectedResponse(response);
  }
  return std::optional(LeaseTtl{.remaining_seconds = ttl.ttl(),
                                .granted_seconds = ttl.grantedttl(),
                                .keys = {ttl.keys().begin(), ttl.keys().end()}});
}

absl::StatusOr<std::vector<cluster::Member>> DecodePromotion(const peer::Answer& response) {
  if (response.status == 404) return MemberNotFoundError();
  if (response.status == 412) {
    return response.body.starts_with("membership:") ? MemberNotLearnerError()
                                                    : LearnerNotReadyError();
  }
  const auto json = nlohmann::json::parse(response.body, nullptr, /*allow_exceptions=*/false);
  if (response.status != 200 || !json.is_array()) {
    return base::MakeStatus(absl::StatusCode::kUnknown, "member promote: unknown error({})",
                            response.body);
  }
  std::vector<cluster::Member> members;
  for (const nlohmann::json& item : json) {
    ASSIGN_OR_RETURN(cluster::Member decoded, cluster::DecodeMember(item.dump()));
    members.push_back(std::move(decoded));
  }
  return members;
}

template <typename T>
ResultCallback<peer::Answer> Decoded(absl::StatusOr<T> (*decode)(const peer::Answer&),
                                     ResultCallback<T> done) {
  return [decode, reply = std::move(done)](const absl::StatusOr<peer::Answer>& response) mutable {
    if (!response.ok()) return reply(response.status());
    reply(decode(*response));
  };
}

}  // namespace

void PeerClient::ServerVersion(const cluster::Member& to, base::Duration timeout,
                               ResultCallback<cluster::Version> done) {
  Call(to, {.path = "/version"}, timeout, Decoded(DecodeServerVersion, std::move(done)));
}

void PeerClient::RenewLease(const cluster::Member& to, int64_t id, base::Duration timeout,
                            ResultCallback<int64_t> done) {
  pb::LeaseKeepAliveRequest request;
  request.set_id(id);
  Call(to, ProtobufPost("/leases", request.SerializeAsString()), timeout,
       Decoded(DecodeRenewal, std::move(done)));
}

void PeerClient::LeaseTimeToLive(const cluster::Member& to, int64_t id, bool keys,
                                 base::Duration timeout,
                                 ResultCallback<std::optional<LeaseTtl>> done) {
  pb::LeaseTimeToLiveRequest request;
  request.set_id(id);
  request.set_keys(keys);
  std::string body;
  base::wire::AppendBytes(&body, 1, request.SerializeAsString());
  Call(to, ProtobufPost("/leases/internal", std::move(body)), timeout,
       Decoded(DecodeTimeToLive, std::move(done)));
}

void PeerClient::Promote(const cluster::Member& to, uint64_t id, const std::string& token,
                         base::Duration timeout,
                         ResultCallback<std::vector<cluster::Member>> done) {
  peer::Question request{.method = "POST", .path = fmt::format("/members/promote/{}", id)};
  if (!token.empty()) request.headers.emplace_back("Authorization", token);
  Call(to, std::move(request), timeout, Decoded(DecodePromotion, std::move(done)));
}

void PeerClient::Call(const cluster::Member& to, peer::Question request, base::Duration timeout,
                      ResultCallback<peer::Answer> done) {
  if (to.peer_urls.empty()) return done(absl::UnavailableError("the member has no peer URL"));
  CallNext({to.peer_urls.rbegin(), to.peer_urls.rend()}, std::move(request), timeout,
           std::move(done));
}

void PeerClient::CallNext(std::vector<std::string> urls, peer::Question request,
                          base::Duration timeout, ResultCallback<peer::Answer> done) {
  PeerCall call{.url = urls.back(), .request = request, .deadline = clock_.Monotonic() + timeout};
  urls.pop_back();
  call.done = [this, others = std::move(urls), again = std::move(request), timeout,
               reply = std::move(done)](absl::StatusOr<peer::Answer> response) mutable {
    if (response.ok() || others.empty()) return reply(std::move(response));
    CallNext(std::move(others), std::move(again), timeout, std::move(reply));
  };
  runtime_.Call(transport_, std::move(call));
}

}  // namespace member
