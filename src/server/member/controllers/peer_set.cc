#include "member/controllers/peer_set.h"

namespace member {

void PeerSet::AddUnconfirmed(const std::vector<cluster::Member>& members) {
  for (const cluster::Member& peer : members) Add(peer);
}

void PeerSet::Update() {
  const auto view = membership_.view();
  for (const auto& [id, peer] : view->members) {
    if (id != self_) Add(peer);
  }
  for (const uint64_t id : view->removed) {
    urls_.erase(id);
    transport_.RemovePeer(id);
  }
  const cluster::Member* self = view->Find(self_);
  status_.is_learner = self != nullptr && self->is_learner;
}

void PeerSet::Add(const cluster::Member& peer) {
  const auto [it, is_new] = urls_.try_emplace(peer.id);
  if (!is_new && it->second == peer.peer_urls) return;
  it->second = peer.peer_urls;
  transport_.AddPeer(peer.id, peer.peer_urls);
}

}  // namespace member
