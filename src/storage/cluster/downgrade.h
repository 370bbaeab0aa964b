// The rules by which the cluster version rises and falls. Pure functions, thread-safe. Source:
// raft-and-peers.md 4.7 and 4.8.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "cluster/membership.h"

namespace cluster {

// Without its patch number.
Version MinorOf(const Version& version);
// "3.7.0"
std::string VersionText(const Version& version);

// The version that a downgrade in progress leads to; nullopt while there is none.
using DowngradeTarget = std::optional<Version>;
// Of the stored form, {"target-version":"3.6.0","enabled":true}. DataLoss for anything else.
absl::StatusOr<DowngradeTarget> DecodeDowngradeTarget(std::string_view json_text);

// The target that a client names as "3.6" or "3.6.2". InvalidArgument with etcd's text.
absl::StatusOr<Version> ParseDowngradeTarget(std::string_view text);
// Whether a downgrade to `wanted` may begin, with etcd's errors.
absl::Status CheckDowngrade(const Version& cluster_version, const DowngradeTarget& in_progress,
                            const Version& wanted);

// The versions of all members' programs; nullopt for one that cannot be reached.
using ServerVersions = std::vector<std::optional<Version>>;
// What the leader is to set the cluster version to, if anything. `current` is nullopt in a new
// cluster.
std::optional<Version> NextClusterVersion(const std::optional<Version>& current,
                                          const DowngradeTarget& target,
                                          const ServerVersions& servers);

}  // namespace cluster
