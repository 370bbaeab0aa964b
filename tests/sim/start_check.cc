#include "sim/start_check.h"

#include <algorithm>
#include <utility>

#include "api/hash_collector.h"
#include "base/status.h"
#include "member/stored_log.h"
#include "member/wal_witness.h"
#include "sim/cluster.h"

namespace sim {
namespace {

constexpr Duration kCheckPause = milliseconds(250);

}  // namespace

StartCheck::StartCheck(Cluster& cluster, Machine& machine, member::Member& member)
    : cluster_(cluster), world_(cluster.world()), machine_(machine), member_(member) {
  if (!member_.options().checks_db_at_start) {  // a first start
    Later(kCheckPause, [this] { ConfirmDb(); })();
    return;
  }
  // A large db takes seconds to hash.
  Later(world_.Between({}, seconds(4)), [this] { AwaitStart(); })();
}

std::function<void()> StartCheck::Later(Duration delay, std::function<void()> step) {
  return [this, &world = world_, &machine = machine_, run = machine_.run(), delay,
          next = std::move(step)] {
    world.After(delay, [this, &machine, run, next] {
      const Process* const process = machine.process(run);
      if (process == nullptr) return;  // this object may be gone
      process->paused() ? Later(kCheckPause, next)() : next();
    });
  };
}

void StartCheck::AwaitStart() {
  const auto view = member_.membership();
  const bool awaited = std::ranges::any_of(view->members, [this](const auto& listed) {
    return member_.trust().IsAwaitedBy(listed.first);
  });
  if (!member_.ready() && !awaited) return Later(milliseconds(50), [this] { AwaitStart(); })();

  applied_ = member_.applied_index();
  deadline_ = world_.now() + member_.request_timeout();
  if (view->members.size() > 1) return AskPeers();
  member_.trust().Confirm(applied_);
  Pass();
}

void StartCheck::AskPeers() {
  if (!local_.has_value()) {
    const mvcc::StoreStats stats = member_.store().stats();
    if (stats.live_keys == 0 && stats.compactions_running > 0)
      return Later(kCheckPause, [this] { AskPeers(); })();
    const absl::StatusOr<mvcc::HashKv> hash = member_.store().HashByRevision(0);
    if (member::FaultOf(hash.status()).has_value()) return;  // the member has reported it
    if (!hash.ok())
      return world_.Fail("{}: HashKV: {}", machine_.name(), base::Message(hash.status()));
    local_ = *hash;
  }

  CollectHashes();
  const bool out_of_time = world_.now() >= deadline_;
  if (!member_.ready()) return Decide(out_of_time);
  const auto decide = [this, out_of_time] { Decide(out_of_time); };
  const auto decide_after_read = [this, out_of_time] {
    round_.after_read = api::HashRound::Revisions{.current = member_.store().current_revision(),
                                                  .compact = member_.store().compact_revision()};
    Decide(out_of_time);
  };
  member_.Read([on_read = Later({}, decide_after_read), on_failure = Later({}, decide)](
                   const absl::Status& read) { read.ok() ? on_read() : on_failure(); });
}

void StartCheck::CollectHashes() {
  round_ = {.local_id = member_.id(),
            .local = *local_,
            .peers = {},
            .local_is_learner = member_.is_learner(),
            .local_copy_of = member_.trust().standing().copy_of,
            .after_read = std::nullopt};
  const int64_t revision = api::RevisionToAsk(local_->hash_revision, local_->compact_revision);
  const auto view = member_.membership();
  for (const auto& [id, peer] : view->members) {
    if (id != member_.id()) round_.peers.push_back(AskPeer(peer, revision));
  }
}

api::PeerHash StartCheck::AskPeer(const cluster::Member& peer, int64_t revision) {
  api::PeerHash response{.id = peer.id,
                         .hash = absl::UnavailableError("the peer cannot be reached"),
                         .is_learner = peer.is_learner};
  const Machine* const other = cluster_.Find(peer.id);
  if (other == nullptr || !cluster_.network().Connected(machine_, *other) ||
      other->process()->paused()) {
    return response;
  }
  member::Member& asked = other->process()->member();
  response.hash = asked.store().HashByRevision(revision);
  if (response.hash.ok()) response.standing = asked.trust().standing();
  return response;
}

void StartCheck::Decide(bool out_of_time) {
  if (out_of_time) ExaminePeersBehind();
  round_.compare_without_keys = out_of_time;
  switch (machine_.has_autopilot ? api::DecideUnderAutopilot(round_, out_of_time)
                                 : api::DecideAtStart(round_, out_of_time)) {
    case api::StartDecision::kServe:
      member_.trust().Confirm(applied_);
      return Pass();
    case api::StartDecision::kServeUnverified:
      return WalContradictsDb(/*disputed=*/false) ? machine_.OnDbRefused("its WAL") : Pass();
    case api::StartDecision::kRefuse:
      return machine_.OnDbRefused("its peers");
    case api::StartDecision::kAskAgain:
      break;
  }

  const bool disputed = api::CountPeers(round_, api::PeerAgreement::kDifferent) > 0;
  if (disputed && !std::exchange(wal_checked_, true) && WalContradictsDb(disputed))
    return machine_.OnDbRefused("a peer and its WAL");
  if (out_of_time) deadline_ = world_.now() + member_.request_timeout();
  if (api::CountPeers(round_, api::PeerAgreement::kNotComparable) > 0) local_.reset();
  Later(kCheckPause, [this] { AskPeers(); })();
}

void StartCheck::ExaminePeersBehind() {
  const auto view = member_.membership();
  for (api::PeerHash& peer : round_.peers) {
    const cluster::Member* const listed = view->Find(peer.id);
    if (listed != nullptr && api::Compare(round_, peer) == api::PeerAgreement::kBehind)
      api::ExaminePeerBehind(member_, AskPeer(*listed, 0), &peer_revisions_[peer.id], &peer);
  }
}

bool StartCheck::WalContradictsDb(bool disputed) {
  const auto found = member::FindChangedRecord(
      machine_.disk(), member::PathsOf(member_.options()).wal_dir, member_.backend());
  if (!found.ok()) {
    if (!machine_.disk_faulty())
      world_.Fail("{} cannot read its WAL: {}", machine_.name(), base::Message(found.status()));
    return false;
  }
  const std::optional<member::ChangedRecord>& changed = *found;
  return changed.has_value() && (changed->certain || disputed);
}

void StartCheck::Pass() {
  member_.trust().MarkVerified();
  machine_.OnDbAccepted();
  ConfirmDb();
}

// As the server does, until a majority has agreed with a copy.
void StartCheck::ConfirmDb() {
  Later(kCheckPause, [this] { ConfirmDb(); })();
  if (!member_.ready() || member_.trust().standing().settled()) return;
  const absl::StatusOr<mvcc::HashKv> hash = member_.store().HashByRevision(0);
  if (!hash.ok())
    return world_.Fail("{}: HashKV: {}", machine_.name(), base::Message(hash.status()));
  local_ = *hash;
  CollectHashes();
  if (api::DecideAtStart(round_, /*out_of_time=*/true) == api::StartDecision::kServe)
    member_.trust().Confirm(member_.applied_index());
}

}  // namespace sim
