#include "member/stored_membership.h"

#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "wal/v2_store.h"

namespace member {

absl::StatusOr<cluster::Membership::View> DecodeMembership(
    absl::FunctionRef<absl::Status(mvcc::Bucket, PairVisitor)> for_each, const std::string& path) {
  cluster::Membership::View result;
  absl::Status bad;
  RETURN_IF_ERROR(
      for_each(mvcc::Bucket::kMembers, [&](std::string_view key, std::string_view value) {
        auto member = cluster::DecodeMember(value);
        uint64_t id = 0;
        if (!member.ok() || !base::ParseHexId(key, &id) || id != member->id) {
          bad = base::MakeStatus(absl::StatusCode::kDataLoss,
                                 "db file {}: bucket members: key {} holds no member of that id",
                                 path, base::ToHex(key));
          return false;
        }
        result.members[id] = *std::move(member);
        return true;
      }));
  RETURN_IF_ERROR(bad);
  RETURN_IF_ERROR(
      for_each(mvcc::Bucket::kMembersRemoved, [&](std::string_view key, std::string_view) {
        uint64_t id = 0;
        if (!base::ParseHexId(key, &id)) {
          bad = base::MakeStatus(absl::StatusCode::kDataLoss,
                                 "db file {}: bucket members_removed: key {} is no id", path,
                                 base::ToHex(key));
          return false;
        }
        result.removed.insert(id);
        return true;
      }));
  RETURN_IF_ERROR(bad);
  RETURN_IF_ERROR(
      for_each(mvcc::Bucket::kCluster, [&](std::string_view key, std::string_view value) {
        if (key == "clusterVersion") result.cluster_version = value;
        return true;
      }));
  return result;
}

std::string V2StoreOf(const cluster::Membership::View& view) {
  wal::V2Membership v2{.removed_members = {view.removed.begin(), view.removed.end()},
                       .cluster_version = view.cluster_version};
  for (const auto& [id, member] : view.members) {
    v2.members.push_back({.id = id,
                          .peer_urls = member.peer_urls,
                          .is_learner = member.is_learner,
                          .name = member.name,
                          .client_urls = member.client_urls});
  }
  return wal::EncodeV2Store(v2);
}

absl::Status CheckClusterVersion(const cluster::Membership::View& membership,
                                 const std::string& own_version) {
  if (membership.cluster_version.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(const cluster::Version own, cluster::ParseVersion(own_version));
  ASSIGN_OR_RETURN(const cluster::Version cluster,
                   cluster::ParseVersion(membership.cluster_version));
  if (std::pair(own.major, own.minor) >= std::pair(cluster.major, cluster.minor))
    return absl::OkStatus();
  return absl::FailedPreconditionError(fmt::format(
      "invalid downgrade; server version is lower than determined cluster version: {} < {}",
      own_version, membership.cluster_version));
}

}  // namespace member
