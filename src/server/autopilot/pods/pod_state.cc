#include "pods/pod_state.h"

#include <iterator>

#include "proto/engram.pb.h"

namespace pods {

std::string EncodePodState(const PodState& state, const std::string& peer_url) {
  engrampb::PeerPod message;
  message.set_peer_url(peer_url);
  message.set_holding(static_cast<uint32_t>(state.holding));
  message.set_cluster_id(state.cluster_id);
  message.set_member_id(state.member_id);
  message.set_has_quorum(state.has_quorum);
  message.set_is_stopping(state.is_stopping);
  message.set_has_joined(state.has_joined);
  message.set_last_term(state.last_term);
  message.set_last_index(state.last_index);
  return message.SerializeAsString();
}

absl::StatusOr<PodState> DecodePodState(const std::string& bytes, const std::string& peer_url) {
  engrampb::PeerPod message;
  if (!message.ParseFromString(bytes) || message.holding() >= std::size(kHoldings))
    return absl::UnavailableError("its response cannot be parsed");
  if (message.peer_url() != peer_url)
    return absl::UnavailableError("its name still leads to another pod");
  return PodState{.holding = kHoldings[message.holding()],
                  .cluster_id = message.cluster_id(),
                  .member_id = message.member_id(),
                  .has_quorum = message.has_quorum(),
                  .is_stopping = message.is_stopping(),
                  .has_joined = message.has_joined(),
                  .last_term = message.last_term(),
                  .last_index = message.last_index()};
}

}  // namespace pods
