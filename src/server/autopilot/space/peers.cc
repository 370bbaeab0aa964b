#include "space/peers.h"

#include <algorithm>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "proto/engram.pb.h"

namespace space {

std::string OwnState::Encode() const {
  engrampb::PeerSpace response;
  response.set_watched_revision(watched_revision);
  response.set_busy(busy);
  return response.SerializeAsString();
}

void PeerRoute::OnRequest(std::shared_ptr<net::HttpExchange> exchange) {
  if (exchange->path() != kSpacePath || exchange->method() != "GET")
    return next_.OnRequest(std::move(exchange));
  exchange->AddHeader("X-Etcd-Cluster-Id", base::IdToHex(cluster_id_));
  exchange->Respond(200, "application/protobuf", state_().Encode());
}

void PeerStates::Add(const absl::StatusOr<peer::Answer>& response, uint64_t cluster_id) {
  engrampb::PeerSpace state;
  if (response.ok() && response->status == 200 &&
      response->cluster_id == base::IdToHex(cluster_id) && state.ParseFromString(response->body)) {
    watched_revision = std::min(watched_revision, state.watched_revision());
    all_idle = all_idle && !state.busy();
    return;
  }
  knows_all_watchers = false;
  all_idle = all_idle && response.ok() && response->status == 404;
}

std::shared_ptr<PeerPoll> PeerPoll::Start(member::Member& member) {
  auto poll = std::make_shared<PeerPoll>();
  const auto view = member.membership();
  for (const auto& [id, other] : view->members) {
    if (id == member.id()) continue;
    {
      const base::MutexLock lock(poll->mutex_);
      ++poll->open_calls_;
    }
    member.peer_client().Call(
        other, {.path = std::string(kSpacePath), .idempotent = true},
        member.options().election_timeout(),
        [poll, cluster_id = member.cluster_id()](const absl::StatusOr<peer::Answer>& response) {
          const base::MutexLock lock(poll->mutex_);
          poll->states_.Add(response, cluster_id);
          --poll->open_calls_;
        });
  }
  return poll;
}

std::optional<PeerStates> PeerPoll::result() const {
  const base::MutexLock lock(mutex_);
  if (open_calls_ > 0) return std::nullopt;
  return states_;
}

}  // namespace space
