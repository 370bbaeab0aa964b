// Decodes what another member, Engram or etcd, responds on its peer port. Pure functions that
// accept any bytes; the transport limits their size.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "member/peer_client.h"
#include "peer/transport.h"

namespace member {

struct RemoteCluster {
  uint64_t cluster_id = 0;
  std::vector<cluster::Member> members;
};
// Of /members.
absl::StatusOr<RemoteCluster> DecodeRemoteCluster(const peer::Answer& response);

struct MemberVersions {
  cluster::Version server;
  std::optional<cluster::Version> cluster;  // empty until it is decided
};
// Of /version.
absl::StatusOr<MemberVersions> DecodeVersions(const peer::Answer& response);

// Of the PeerClient calls with these names. `id` is the lease that was asked for, or the first of
// `count`.
absl::StatusOr<Renewals> DecodeRenewals(const peer::Answer& response, int64_t id, size_t count);
absl::StatusOr<std::optional<LeaseTtl>> DecodeTimeToLive(const peer::Answer& response, int64_t id);
absl::StatusOr<std::vector<cluster::Member>> DecodePromotion(const peer::Answer& response);

}  // namespace member
