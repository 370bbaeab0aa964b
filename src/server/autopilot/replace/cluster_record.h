// A small file outside the data directory, which tells a member that was wiped that it has a
// cluster (docs/decisions/0112). The file functions block.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "member/options.h"

namespace replace {

struct ClusterRecord {
  std::string name;  // of its member, quoted as by Go
  uint64_t cluster_id = 0;
  std::set<std::string> peer_urls;  // of the other members
  friend bool operator==(const ClusterRecord&, const ClusterRecord&) = default;
};
ClusterRecord ClusterRecordOf(std::string_view name, uint64_t cluster_id, uint64_t member_id,
                              const cluster::Membership::View& membership);

std::string EncodeClusterRecord(const ClusterRecord& record);
// Empty for anything that EncodeClusterRecord does not produce.
std::optional<ClusterRecord> DecodeClusterRecord(std::string_view text);

// Requires options.cluster_record. Overwrites no file that is something else, and none that already
// holds this record.
absl::Status WriteClusterRecord(const member::MemberOptions& options, const ClusterRecord& record);

// Where to look for the cluster, if the record forbids founding one; else empty. The record of a
// lone member forbids it too, and names no peer. So does one that cannot be read.
std::optional<std::set<std::string>> RecordedPeers(const member::MemberOptions& options);
// FailedPrecondition if a start would found a cluster against the record.
absl::Status CheckMayFound(const member::MemberOptions& options);

}  // namespace replace
