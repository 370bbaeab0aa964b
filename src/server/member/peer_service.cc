#include "member/peer_service.h"

#include <fmt/format.h>

#include <utility>
#include <vector>

#include "base/wire.h"
#include "member/downgrade_state.h"
#include "member/errors.h"
#include "proto/rpc.pb.h"

namespace member {
namespace {

namespace pb = etcdserverpb;

PeerResponse MalformedResponse() {
  return {.status = 400, .body = "error unmarshalling request\n"};
}
PeerResponse NoLeaseResponse() { return {.status = 404, .body = "lease not found\n"}; }
PeerResponse FailureResponse(const absl::Status& status) {
  if (status != TimeoutError()) return {.status = 400, .body = "not a primary lessor\n"};
  return {.status = 408, .body = "waiting for node to catch up its applied index has timed out\n"};
}
PeerResponse ProtobufResponse(std::string body) {
  return {.content_type = "application/protobuf", .body = std::move(body)};
}

PeerResponse RenewalResponse(int64_t id, const absl::StatusOr<int64_t>& ttl) {
  if (!ttl.ok()) return FailureResponse(ttl.status());
  if (*ttl == 0) return NoLeaseResponse();
  pb::LeaseKeepAliveResponse response;
  response.set_id(id);
  response.set_ttl(*ttl);
  return ProtobufResponse(response.SerializeAsString());
}

PeerResponse BatchResponse(int64_t first_id,
                           const absl::StatusOr<std::vector<absl::StatusOr<int64_t>>>& ttls) {
  if (!ttls.ok()) return FailureResponse(ttls.status());
  std::string packed;
  for (const absl::StatusOr<int64_t>& ttl : *ttls)
    base::wire::AppendVarint(&packed, static_cast<uint64_t>(ttl.value_or(-1)));
  pb::LeaseKeepAliveResponse response;
  response.set_id(first_id);
  std::string body = response.SerializeAsString();
  base::wire::AppendBytes(&body, kRenewalBatchField, packed);
  return ProtobufResponse(std::move(body));
}

// Among members the client's messages travel as field 1 of another one.
bool ParseWrapped(std::string_view body, pb::LeaseTimeToLiveRequest* request) {
  std::string_view inner;
  base::wire::Reader reader(body);
  while (reader.Next()) {
    if (reader.field() == 1) inner = reader.bytes();
  }
  return reader.ok() && request->ParseFromArray(inner.data(), static_cast<int>(inner.size()));
}

PeerResponse TimeToLiveResponse(int64_t id, const absl::StatusOr<std::optional<LeaseTtl>>& found) {
  if (!found.ok()) return FailureResponse(found.status());
  const std::optional<LeaseTtl>& ttl = *found;
  if (!ttl.has_value()) return NoLeaseResponse();
  pb::LeaseTimeToLiveResponse response;
  response.mutable_header();
  response.set_id(id);
  response.set_ttl(ttl->remaining_seconds);
  response.set_grantedttl(ttl->granted_seconds);
  std::string body;
  base::wire::AppendBytes(&body, 1, response.SerializeAsString() + ttl->encoded_keys);
  return ProtobufResponse(std::move(body));
}

}  // namespace

std::string PeerService::MembersJson() const {
  std::string body = "[";
  const auto view = parts_.state.membership().view();
  for (const auto& [id, listed] : view->members) {
    if (body.size() > 1) body += ",";
    body += cluster::EncodeMember(listed);
  }
  return body + "]\n";
}

std::string PeerService::VersionJson() const {
  const auto view = parts_.state.membership().view();
  const std::string storage = storage_version();
  return fmt::format(R"({{"etcdserver":"{}","etcdcluster":"{}","storage":"{}"}})",
                     parts_.options.version,
                     view->cluster_version.empty() ? "not_decided" : view->cluster_version,
                     storage.empty() ? "unknown" : storage);
}

std::string PeerService::storage_version() const {
  return ReportedStorageVersion(parts_.state, parts_.options.version, parts_.status.snapshot_index);
}

void PeerService::RenewLease(const std::string& body, Done done) {
  pb::LeaseKeepAliveRequest request;
  if (!request.ParseFromString(body)) return done(MalformedResponse());
  const int64_t id = request.id();

  std::vector<int64_t> ids = {id};
  bool is_batch = false;
  base::wire::Reader reader(body);
  while (reader.Next()) {
    if (reader.field() != kRenewalBatchField) continue;
    is_batch = true;
    reader.EachVarint([&ids](uint64_t further) { ids.push_back(static_cast<int64_t>(further)); });
  }
  if (!reader.ok() || ids.size() > kRenewalBatchMax) return done(MalformedResponse());
  if (is_batch) {
    return parts_.leases.RenewAllHere(std::move(ids),
                                      [id, reply = std::move(done)](const auto& ttls) mutable {
                                        reply(BatchResponse(id, ttls));
                                      });
  }
  // etcd forwards the renewals of a stream one after another, so each round trip here counts.
  parts_.leases.RenewHere(
      id,
      [id, reply = std::move(done)](const absl::StatusOr<int64_t>& ttl) mutable {
        reply(RenewalResponse(id, ttl));
      },
      ReadKind::kForFollower);
}

void PeerService::LeaseTimeToLive(std::string_view body, Done done) {
  pb::LeaseTimeToLiveRequest request;
  if (!ParseWrapped(body, &request)) return done(MalformedResponse());
  const int64_t id = request.id();
  parts_.leases.TimeToLiveHere(
      id, request.keys(),
      [id, reply = std::move(done)](const absl::StatusOr<std::optional<LeaseTtl>>& ttl) mutable {
        reply(TimeToLiveResponse(id, ttl));
      });
}

}  // namespace member
