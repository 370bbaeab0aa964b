#include "sim/sim_others.h"

#include <optional>
#include <utility>

#include "base/status.h"
#include "replace/remote.h"
#include "sim/cluster.h"

namespace sim {
namespace {

constexpr Duration kChangeCallTimeout = seconds(10);

member::ProposalPtr ProposalFor(const std::function<void(const absl::Status&)>& done) {
  return std::make_unique<member::CallbackProposal>(
      [done](const member::ApplyResult& result) { done(result.status); });
}

member::RemoteCluster ClusterOf(const member::Member& member) {
  member::RemoteCluster remote{.cluster_id = member.cluster_id()};
  const auto view = member.membership();
  for (const auto& [id, listed] : view->members) remote.members.push_back(listed);
  return remote;
}

}  // namespace

std::vector<replace::PeerView> SimOthers::Views(const std::set<std::string>& peer_urls) {
  std::vector<replace::PeerView> views;
  for (const std::string& url : peer_urls) {
    const Machine* const other = cluster_.Find(url);
    if (!cluster_.network().Responds(machine_, *other)) continue;
    views.push_back({url, ClusterOf(other->process()->member())});
    for (const cluster::Member& listed : views.back().cluster.members)
      saw_own_past_ |= listed.peer_urls.front() == machine_.url() && !listed.client_urls.empty();
  }
  return views;
}

std::vector<replace::PeerCall> SimOthers::RecentCalls() {
  std::vector<replace::PeerCall> calls;
  for (const auto& other : cluster_.machines()) {
    if (other.get() == &machine_ || !cluster_.network().Responds(machine_, *other)) continue;
    const member::RemoteCluster known = ClusterOf(other->process()->member());
    for (const cluster::Member& listed : known.members) {
      if (listed.peer_urls.front() == machine_.url())
        calls.push_back({other->id(), listed.id, known.cluster_id, {other->url()}});
    }
  }
  return calls;
}

Machine* SimOthers::ServerAt(const std::string& url) const {
  for (const auto& other : cluster_.machines()) {
    if (other->client_url() != url || !cluster_.network().Responds(machine_, *other)) continue;
    member::Member& member = other->process()->member();
    if (other->ServesClients() && member.ready() && member.trust().verified()) return other.get();
  }
  return nullptr;
}

absl::Status SimOthers::Call(const std::string& url, Duration timeout,
                             const std::function<void(member::Member&, const Done&)>& request) {
  World& world = cluster_.world();
  const Duration latency = world.Between({}, milliseconds(world.OneIn(8) ? 300 : 5));
  RETURN_IF_ERROR(Pause(latency));
  const Machine* const server = ServerAt(url);
  if (server == nullptr) return absl::UnavailableError("connection refused");
  const uint64_t run = server->run();
  const auto result = std::make_shared<std::optional<absl::Status>>();
  request(server->process()->member(), [result](const absl::Status& status) { *result = status; });
  fiber_->Await([&] { return result->has_value() || server->process(run) == nullptr; }, timeout);
  RETURN_IF_ERROR(Pause(latency));
  if (ServerAt(url) == nullptr || server->run() != run || world.OneIn(20))
    return absl::UnavailableError("connection reset");
  return result->value_or(absl::DeadlineExceededError("i/o timeout"));
}

absl::Status SimOthers::Read(const std::string& url) {
  return Call(url, seconds(3), [](member::Member& server, const Done& done) { server.Read(done); });
}

absl::StatusOr<replace::Quorum> SimOthers::AskQuorum(const std::string& url) {
  RETURN_IF_ERROR(Read(url));
  member::Member& server = ServerAt(url)->process()->member();
  replace::Quorum quorum{.client_url = url,
                         .cluster = ClusterOf(server),
                         .db_bytes = server.backend().sizes().file_bytes,
                         .commit_index = server.committed_index(),
                         .term = server.term()};
  for (const uint64_t id : server.membership()->Learners()) {
    if (cluster_.HasPromotionLease(id)) quorum.future_voters.insert(id);
  }
  return quorum;
}

absl::StatusOr<uint64_t> SimOthers::MemberIdAt(const std::string& url) {
  if (const Machine* const server = ServerAt(url)) return server->id();
  return absl::UnavailableError("connection refused");
}

absl::Status SimOthers::Remove(const std::string& url, uint64_t id) {
  absl::Status status =
      Call(url, kChangeCallTimeout, [&](member::Member& server, const Done& done) {
        if (cluster_.breakage() == Breakage::kWrongId) id = server.id();
        if (!machine_.is_pod()) cluster_.rules().OnRemoval(machine_, id);
        server.RemoveMember(id, ProposalFor(done));
      });
  if (status.ok()) cluster_.rules().OnChanged(machine_, id);
  return replace::IsRefusal(status) ? absl::FailedPreconditionError(status.message()) : status;
}

absl::StatusOr<uint64_t> SimOthers::AddLearner(const std::string& url,
                                               const std::vector<std::string>& peer_urls) {
  uint64_t id = 0;
  RETURN_IF_ERROR(Call(url, kChangeCallTimeout, [&](member::Member& server, const Done& done) {
    if (!machine_.is_pod()) cluster_.rules().OnAddition(machine_);
    id = server.AddMember(peer_urls, /*learner=*/true, ProposalFor(done));
  }));
  cluster_.rules().OnChanged(machine_, id);
  return id;
}

absl::Status SimOthers::Promote(const std::string& url, uint64_t id) {
  return Call(url, kChangeCallTimeout, [&](member::Member& server, const Done& done) {
    if (!machine_.is_pod()) cluster_.rules().OnPromotion(machine_, id);
    server.PromoteMember(id, ProposalFor(done));
  });
}

absl::Status SimOthers::GrantLease(const std::string& url, int64_t lease, Duration) {
  RETURN_IF_ERROR(Read(url));
  cluster_.promotion_leases.insert(lease);
  return absl::OkStatus();
}

absl::Status SimOthers::RevokeLease(const std::string& url, int64_t lease) {
  RETURN_IF_ERROR(Read(url));
  cluster_.promotion_leases.erase(lease);
  return absl::OkStatus();
}

absl::Status SimOthers::DisarmCorrupt(const std::string&, uint64_t id) {
  cluster_.world().Fail("A1: {} disarms an alarm that {:x} does not have", machine_.name(), id);
  return absl::OkStatus();
}

absl::Status SimOthers::Pause(Duration duration) {
  if (std::exchange(saw_own_past_, false)) cluster_.rules().OnPastSeen(machine_);
  fiber_->Await([] { return false; }, duration);
  return fiber_->cancelled() ? absl::CancelledError("interrupted") : absl::OkStatus();
}

}  // namespace sim
