#include "member/peer_client.h"

#include <utility>

#include "base/status.h"
#include "base/wire.h"
#include "member/errors.h"
#include "member/peer_responses.h"
#include "proto/rpc.pb.h"

namespace member {
namespace {

namespace pb = etcdserverpb;

peer::Question LeaseRequest(std::string path, std::string body) {
  return {.method = "POST",
          .path = std::move(path),
          .headers = {{"Content-Type", "application/protobuf"}},
          .body = std::move(body),
          .idempotent = true};
}

absl::StatusOr<cluster::Version> DecodeServerVersion(const peer::Answer& response) {
  ASSIGN_OR_RETURN(const MemberVersions versions, DecodeVersions(response));
  return versions.server;
}

template <typename T, typename Decode>
ResultCallback<peer::Answer> Decoded(Decode decode, ResultCallback<T> done) {
  return [decode, reply = std::move(done)](const absl::StatusOr<peer::Answer>& response) mutable {
    if (!response.ok()) return reply(response.status());
    reply(decode(*response));
  };
}

}  // namespace

void PeerClient::ServerVersion(const cluster::Member& to, base::Duration timeout,
                               ResultCallback<cluster::Version> done) {
  Call(to, {.path = "/version", .idempotent = true}, timeout,
       Decoded(DecodeServerVersion, std::move(done)));
}

void PeerClient::RenewLeases(const cluster::Member& to, const std::vector<int64_t>& ids,
                             base::Duration timeout, ResultCallback<Renewals> done) {
  pb::LeaseKeepAliveRequest request;
  request.set_id(ids.front());
  std::string further;
  for (size_t i = 1; i < ids.size(); ++i)
    base::wire::AppendVarint(&further, static_cast<uint64_t>(ids[i]));
  std::string body = request.SerializeAsString();
  base::wire::AppendBytes(&body, kRenewalBatchField, further);

  const auto decode = [first = ids.front(), count = ids.size()](const peer::Answer& response) {
    return DecodeRenewals(response, first, count);
  };
  Call(to, LeaseRequest("/leases", std::move(body)), timeout, Decoded(decode, std::move(done)));
}

void PeerClient::LeaseTimeToLive(const cluster::Member& to, int64_t id, bool keys,
                                 base::Duration timeout,
                                 ResultCallback<std::optional<LeaseTtl>> done) {
  pb::LeaseTimeToLiveRequest request;
  request.set_id(id);
  request.set_keys(keys);
  std::string body;
  base::wire::AppendBytes(&body, 1, request.SerializeAsString());
  Call(to, LeaseRequest("/leases/internal", std::move(body)), timeout,
       Decoded([id](const peer::Answer& response) { return DecodeTimeToLive(response, id); },
               std::move(done)));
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
  peer::Call call{.url = urls.back(), .request = request, .timeout = timeout};
  urls.pop_back();
  call.done = [this, others = std::move(urls), again = std::move(request), timeout,
               reply = std::move(done)](absl::StatusOr<peer::Answer> response) mutable {
    if (absl::IsCancelled(response.status())) return reply(StoppedError());
    if (response.ok() || others.empty()) return reply(std::move(response));
    CallNext(std::move(others), std::move(again), timeout, std::move(reply));
  };
  transport_.StartCall(std::move(call));
}

}  // namespace member
