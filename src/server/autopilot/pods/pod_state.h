// What a pod tells the others about itself, also while it has no member. Plain values.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "absl/status/statusor.h"

namespace pods {

inline constexpr char kPodStatePath[] = "/engram/pod";

enum class Holding : uint8_t {
  kFiles,    // not judged yet, or their member is not open
  kNothing,  // no member's data
  kMember,   // the data of a member that runs
  kDamaged,  // files that cannot be started from
  kRemoved,  // the data of a member that was removed, or of another cluster than the record's
};
inline constexpr Holding kHoldings[] = {Holding::kFiles, Holding::kNothing, Holding::kMember,
                                        Holding::kDamaged, Holding::kRemoved};

struct PodState {
  Holding holding = Holding::kFiles;
  // The rest is only for kMember.
  uint64_t cluster_id = 0;
  uint64_t member_id = 0;
  bool has_quorum = false;  // it votes, has caught up, knows a leader, and is not about to exit
  bool is_stopping = false;
  bool has_joined = false;  // it votes, or has caught up once
  // The last entry of its log, if it knows no leader.
  uint64_t last_term = 0;
  uint64_t last_index = 0;
};

// By ordinal. An error says why that pod is silent.
using PeerStates = std::map<int, absl::StatusOr<PodState>>;

std::string EncodePodState(const PodState& state, const std::string& peer_url);
// An error also if another pod than that of `peer_url` has responded, as under stale DNS.
absl::StatusOr<PodState> DecodePodState(const std::string& bytes, const std::string& peer_url);

}  // namespace pods
