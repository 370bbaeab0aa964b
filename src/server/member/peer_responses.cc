#include "member/peer_responses.h"

#include <nlohmann/json.hpp>
#include <string_view>
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "base/wire.h"
#include "member/errors.h"
#include "member/views.h"
#include "proto/rpc.pb.h"

namespace member {
namespace {

absl::Status UnexpectedResponse(const peer::Answer& response) {
  return base::MakeStatus(absl::StatusCode::kUnavailable, "unexpected response with status {}",
                          response.status);
}

// Leaves out what is nested deeper than any field that is read: dump() recurses.
nlohmann::json ParseShallow(const std::string& text) {
  const auto is_shallow = [](int depth, nlohmann::json::parse_event_t, const nlohmann::json&) {
    return depth <= 4;
  };
  return nlohmann::json::parse(text, is_shallow, /*allow_exceptions=*/false);
}

absl::StatusOr<std::vector<cluster::Member>> DecodeMemberList(const std::string& text) {
  const nlohmann::json list = ParseShallow(text);
  if (!list.is_array()) return absl::UnavailableError("the response is not a list of members");
  std::vector<cluster::Member> members;
  for (const nlohmann::json& item : list) {
    auto decoded = cluster::DecodeMember(item.dump());
    // Not DataLoss: nothing is wrong with this member's data.
    if (!decoded.ok()) return absl::UnavailableError(decoded.status().message());
    members.push_back(*std::move(decoded));
  }
  return members;
}

std::optional<cluster::Version> VersionField(const nlohmann::json& object, const char* name) {
  const auto field = object.find(name);
  if (field == object.end() || !field->is_string()) return std::nullopt;
  const auto version = cluster::ParseVersion(field->get<std::string>());
  return version.ok() ? std::optional(*version) : std::nullopt;
}

// A client gives up its locks on this. A proxy before a peer that is down also responds with 404.
bool SaysLeaseIsGone(const peer::Answer& response) {
  return response.status == 404 && response.body.starts_with("lease not found");
}

}  // namespace

absl::StatusOr<RemoteCluster> DecodeRemoteCluster(const peer::Answer& response) {
  if (response.status != 200) return UnexpectedResponse(response);
  RemoteCluster remote;
  if (!base::ParseHexId(response.cluster_id, &remote.cluster_id))
    return absl::UnavailableError("the response is not a list of members");
  ASSIGN_OR_RETURN(remote.members, DecodeMemberList(response.body));
  return remote;
}

absl::StatusOr<MemberVersions> DecodeVersions(const peer::Answer& response) {
  const nlohmann::json object = ParseShallow(response.body);
  const std::optional<cluster::Version> server = VersionField(object, "etcdserver");
  if (response.status != 200 || !server.has_value()) return UnexpectedResponse(response);
  return MemberVersions{.server = *server, .cluster = VersionField(object, "etcdcluster")};
}

absl::StatusOr<Renewals> DecodeRenewals(const peer::Answer& response, int64_t id, size_t count) {
  if (SaysLeaseIsGone(response)) return Renewals{.ttls = {int64_t{0}}};
  etcdserverpb::LeaseKeepAliveResponse renewal;
  if (response.status != 200 || !renewal.ParseFromString(response.body) || renewal.id() != id)
    return UnexpectedResponse(response);

  Renewals renewals;
  base::wire::Reader reader(response.body);
  while (reader.Next()) {
    if (reader.field() != kRenewalBatchField) continue;
    renewals.takes_batches = true;
    reader.EachVarint([&renewals, count](uint64_t value) {
      if (renewals.ttls.size() > count) return;
      const auto ttl = static_cast<int64_t>(value);
      renewals.ttls.emplace_back(ttl);
      if (ttl < 0) renewals.ttls.back() = absl::UnavailableError("the lease was not renewed");
    });
  }
  if (!renewals.takes_batches) return Renewals{.ttls = {renewal.ttl()}};
  if (!reader.ok() || renewals.ttls.size() != count) return UnexpectedResponse(response);
  return renewals;
}

absl::StatusOr<std::optional<LeaseTtl>> DecodeTimeToLive(const peer::Answer& response, int64_t id) {
  if (SaysLeaseIsGone(response)) return std::optional<LeaseTtl>();
  const std::optional<std::string_view> inner = BytesField(response.body, 1);
  etcdserverpb::LeaseTimeToLiveResponse ttl;
  if (response.status != 200 || !inner.has_value() ||
      !ttl.ParseFromArray(inner->data(), static_cast<int>(inner->size())) || ttl.id() != id) {
    return UnexpectedResponse(response);
  }
  LeaseTtl found{.remaining_seconds = ttl.ttl(), .granted_seconds = ttl.grantedttl()};
  for (const std::string& key : ttl.keys())
    base::wire::AppendBytes(&found.encoded_keys, LeaseTtl::kKeysField, key);
  return std::optional(std::move(found));
}

absl::StatusOr<std::vector<cluster::Member>> DecodePromotion(const peer::Answer& response) {
  if (response.status == 404) return MemberNotFoundError();
  if (response.status == 412) {
    return response.body.starts_with("membership:") ? MemberNotLearnerError()
                                                    : LearnerNotReadyError();
  }
  if (response.status != 200) {
    return base::MakeStatus(absl::StatusCode::kUnknown, "member promote: unknown error({})",
                            response.body.substr(0, 200));
  }
  return DecodeMemberList(response.body);
}

}  // namespace member
