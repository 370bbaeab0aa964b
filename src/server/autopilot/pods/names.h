// How a StatefulSet names its pods. Plain values.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "cluster/membership.h"

namespace pods {

inline constexpr int kPodsMax = 32;

struct Names {
  std::string statefulset;
  std::string in_namespace;
  int ordinal = 0;  // of this pod
  // A pod's peer URL is its name between these.
  std::string url_prefix;
  std::string url_suffix;

  std::string Pod(int of) const;
  std::string PeerUrl(int of) const;
  // Empty for a member that is not one of these pods.
  std::optional<int> OrdinalOf(const cluster::Member& member) const;
  // The ConfigMap.
  std::string Record() const { return statefulset + "-record"; }
};

// From this pod's --name and peer URL. The namespace stays empty.
absl::StatusOr<Names> ParseNames(std::string_view statefulset, std::string_view pod,
                                 std::string_view peer_url);

}  // namespace pods
