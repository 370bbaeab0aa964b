#include "member/raft_loop.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "base/log.h"
#include "base/status.h"
#include "member/errors.h"

namespace member {

RaftLoop::RaftLoop(std::unique_ptr<raft::RawNode> node, Parts parts)
    : node_(std::move(node)),
      parts_(std::move(parts)),
      router_(
          {.node = *node_,
           .apply = parts_.apply,
           .waiters = parts_.waiters,
           .status = parts_.status,
           .observer = parts_.observer},
          {.self = parts_.id,
           .request_timeout = parts_.options.request_timeout(),
           .election_timeout = parts_.options.election_timeout(),
           .held_bytes_max = parts_.options.proposal_queue_bytes_max,
           .uncommitted_bytes_max = parts_.options.log_bytes_max,
           .check_change =
               [this](const raft::ConfChange& change) { return listener_->CheckChange(change); },
           .successor = [this] { return listener_->ChooseSuccessor(); }}),
      reads_(*node_, parts_.waiters, parts_.observer, parts_.first_read_context,
             parts_.options.request_timeout()),
      fitness_({.options = parts_.options,
                .id = parts_.id,
                .state = parts_.state,
                .apply = parts_.apply,
                .trust = parts_.trust,
                .status = parts_.status}) {
  parts_.status.last_tick = Now();
  PublishStatus();
  AssessFitness(Now());
}

void RaftLoop::Start(RaftListener& listener) {
  listener_ = &listener;
  next_tick_ = Now() + parts_.options.tick;
  parts_.executor.PostAt(next_tick_, [this] { Tick(); });
  parts_.executor.Post([this] {
    CampaignIfAlone();
    ScheduleRound();
  });
}

void RaftLoop::FailAll(const absl::Status& status) {
  parts_.status.read_now = false;
  router_.FailAll(status);
  reads_.FailAfter(0, status);
}

void RaftLoop::Propose(ProposalPtr proposal) {
  router_.Add(std::move(proposal));
  ScheduleRound();
}

void RaftLoop::Read(StatusCallback done) {
  reads_.Add(std::move(done), Now());
  ScheduleRound();
}

void RaftLoop::Step(raft::Message message, base::Duration arrived) {
  if (failed()) return;
  ScheduleRound();
  switch (message.type) {
    case raft::MessageType::kProp:
      return router_.AddForwarded(std::move(message), arrived);
    case raft::MessageType::kApp:
      // Entries stay in memory until they are applied. The leader sends these again.
      if (!message.entries.empty() && parts_.apply.backlogged()) return;
      break;
    case raft::MessageType::kHeartbeatResp:
      if (message.term != node_->term()) break;
      listener_->OnFollowerFitness(
          message.from, static_cast<Fitness>(std::min(message.reject_hint,
                                                      static_cast<uint64_t>(Fitness::kSilent))));
      break;
    default:
      break;
  }
  router_.Observe(message, Now());
  StepNode(std::move(message));
}

void RaftLoop::StepNode(raft::Message message) {
  if (message.type == raft::MessageType::kTimeoutNow && unapplied_conf_changes_ > 0) {
    deferred_take_over_ = std::move(message);
    return;
  }
  const bool is_snapshot = message.type == raft::MessageType::kSnap;
  const absl::Status status = node_->Step(std::move(message));
  if (absl::IsDataLoss(status)) return parts_.on_fatal(status);
  // Raft has the snapshot's configuration already; an older change must not get in between.
  if (is_snapshot) ProcessReady();
}

void RaftLoop::OnConfChangeApplied(const AppliedConfChange& applied) {
  if (failed()) return;
  ScheduleRound();
  CHECK(unapplied_conf_changes_ > 0);
  if (--unapplied_conf_changes_ == 0) node_->SetConfChangeQueued(false);

  const raft::ConfChange& change = applied.verdict.change;
  if (!applied.verdict.skipped) {
    if (applied.index > restored_index_) {
      const auto conf_state = node_->ApplyConfChange(change);
      if (!conf_state.ok()) return parts_.on_fatal(conf_state.status());
    }
    if (change.node_id != raft::kNoNode) listener_->OnConfChange();
    if (ProposalPtr proposal = parts_.waiters.Take(change.id))
      proposal->Done({.status = applied.verdict.status});
  }
  if (unapplied_conf_changes_ > 0) return;

  std::optional<raft::Message> take_over = std::exchange(deferred_take_over_, std::nullopt);
  // Later the leader has given the transfer up.
  if (take_over.has_value() && router_.InTransfer(Now())) StepNode(*std::move(take_over));
  CampaignIfAlone();
}

void RaftLoop::Tick() {
  const MemberOptions& options = parts_.options;
  for (base::Duration now = Now(); !failed() && next_tick_ <= now; now = Now()) {
    parts_.status.last_tick = now;
    AssessFitness(now);
    node_->Tick();
    CampaignIfAlone();
    router_.Tick(now);
    reads_.Tick(now);
    parts_.snapshotter.Tick();
    listener_->OnTick(now);
    // After a stall one missed tick is made up for. More would count the stall against peers whose
    // messages have only just been read: a follower would campaign, a leader step down.
    next_tick_ = std::max(next_tick_ + options.tick, now);
  }
  if (failed()) return;
  parts_.executor.PostAt(next_tick_, [this] { Tick(); });
  ScheduleRound();
}

// An unfit member campaigns only after every fit one has had its turn.
void RaftLoop::AssessFitness(base::Duration now) {
  const Fitness fitness = fitness_.Assess(now, {}, {});
  parts_.status.fitness = fitness;
  node_->SetCampaignDelay(fitness == Fitness::kFit ? 0 : parts_.options.election_ticks);
}

// A lone voter need not wait for an election timeout: nobody else can have won meanwhile.
void RaftLoop::CampaignIfAlone() {
  if (node_->IsOnlyVoter() && node_->role() == raft::Role::kFollower) node_->Campaign();
}

void RaftLoop::ScheduleRound() {
  if (!std::exchange(round_scheduled_, true)) parts_.executor.AtBatchEnd([this] { RunRound(); });
}

void RaftLoop::RunRound() {
  // Twice, since the first pass may end an election that proposals were held for.
  for (int pass = 0; pass < 2 && !failed(); ++pass) {
    const base::Duration now = Now();
    router_.Flush(now);
    reads_.Flush(now);
    ProcessReady();
  }
  PublishStatus();
  round_scheduled_ = false;
}

void RaftLoop::ProcessReady() {
  while (!failed() && node_->HasReady()) {
    raft::Ready ready = node_->TakeReady();
    if (ready.soft_state) {
      PublishStatus();
      listener_->OnSoftState(*ready.soft_state);
      parts_.observer.OnSoftState(ready.soft_state->lead, ready.soft_state->role, node_->term());
    }

    Send(std::move(ready.messages));
    if (const absl::Status saved = Persist(ready); !saved.ok()) return parts_.on_fatal(saved);
    Send(std::move(ready.messages_after_write));

    if (ready.snapshot != nullptr) {
      const raft::SnapshotMetadata& metadata = ready.snapshot->metadata;
      restored_index_ = metadata.index;
      parts_.trust.OnCopyReceived(node_->lead(), metadata.index);
      parts_.status.committed_index = node_->commit_index();
      parts_.apply.PushSnapshot(metadata.index, metadata.term,
                                parts_.snapshotter.ReceivedDbPath(metadata.index));
    }
    if (!ready.committed_entries.empty()) HandOverCommitted(std::move(ready.committed_entries));
    if (failed()) return;
    if (!ready.read_states.empty()) reads_.OnConfirmed(ready.read_states, Now());

    node_->Advance();
    if (ready.soft_state) OnLeaderChange(ready.soft_state->lead);
    PublishStatus();
  }
}

void RaftLoop::Send(std::vector<raft::Message> messages) {
  const Fitness fitness = parts_.status.fitness;
  for (auto it = messages.begin(); it != messages.end();) {
    if (it->type == raft::MessageType::kHeartbeatResp)
      it->reject_hint = static_cast<uint64_t>(fitness);
    if (it->type != raft::MessageType::kSnap || MaySendDb(fitness)) {
      ++it;
      continue;
    }
    if (!parts_.trust.IsAwaitedBy(it->to)) {
      LOG_WARN("not sending this member's db to a follower that needs a snapshot",
               {"remote-peer-id", base::IdToHex(it->to)}, {"reason", FitnessText(fitness)});
    }
    parts_.trust.OnSnapshotWithheld(it->to);
    // Raft tries again after the next heartbeat.
    parts_.executor.Post([this, to = it->to] { node_->ReportSnapshot(to, /*ok=*/false); });
    it = messages.erase(it);
  }
  if (!messages.empty()) parts_.transport.Send(std::move(messages));
}

void RaftLoop::HandOverCommitted(std::vector<raft::Entry> entries) {
  for (const raft::Entry& entry : entries) {
    if (entry.type != raft::EntryType::kNormal) ++unapplied_conf_changes_;
  }
  if (unapplied_conf_changes_ > 0) {
    node_->SetConfChangeQueued(true);
    parts_.status.read_now = false;
  }
  parts_.status.committed_index = node_->commit_index();
  parts_.observer.OnCommitted(entries);
  parts_.apply.Push(std::move(entries));
}

absl::Status RaftLoop::Persist(raft::Ready& ready) {
  if (ready.snapshot != nullptr)
    RETURN_IF_ERROR(PersistSnapshot(*ready.snapshot, ready.hard_state));
  RETURN_IF_ERROR(PersistEntries(ready));
  parts_.storage.memory().Append(std::move(ready.entries));
  return absl::OkStatus();
}

// The snapshot's db lies beside the member's own, durably. After a crash the log does not begin
// with the snapshot yet, or it does and the start puts that db in place.
absl::Status RaftLoop::PersistSnapshot(const raft::Snapshot& snapshot,
                                       const raft::HardState& state) {
  RETURN_IF_ERROR(parts_.snapshotter.SaveReceived(snapshot));
  // The log may begin at a snapshot only once its index is known to be committed. No more than
  // that is claimed: the entries after it are not written yet.
  const raft::Index index = snapshot.metadata.index;
  std::optional<wal::HardState> commit;
  if (!state.empty())
    commit = wal::HardState{.term = state.term, .vote = state.vote, .commit = index};
  RETURN_IF_ERROR(parts_.log.Save({}, commit, /*sync=*/true));

  parts_.log.ReleaseTo(index);
  parts_.status.snapshot_index = index;
  return parts_.storage.ApplySnapshot(std::make_shared<raft::Snapshot>(snapshot));
}

absl::Status RaftLoop::PersistEntries(const raft::Ready& ready) {
  if (ready.entries.empty() && ready.hard_state.empty()) return absl::OkStatus();
  views_.clear();
  for (const raft::Entry& entry : ready.entries) {
    views_.push_back({.term = entry.term,
                      .index = entry.index,
                      .type = static_cast<uint32_t>(entry.type),
                      .data = entry.data.view()});
  }
  std::optional<wal::HardState> state;
  if (!ready.hard_state.empty()) {
    state = wal::HardState{.term = ready.hard_state.term,
                           .vote = ready.hard_state.vote,
                           .commit = ready.hard_state.commit};
  }

  const base::Duration begun = Now();
  RETURN_IF_ERROR(parts_.log.Save(views_, state, ready.must_sync));
  parts_.status.wal_bytes.store(parts_.log.written_bytes(), std::memory_order_relaxed);
  if (!ready.must_sync) return absl::OkStatus();

  const base::Duration took = Now() - begun;
  parts_.observer.OnFsync(took);
  fitness_.OnWalSync(took, begun + took);
  return absl::OkStatus();
}

void RaftLoop::OnLeaderChange(raft::NodeId leader) {
  if (std::exchange(last_leader_, leader) == leader) return;
  const base::Duration now = Now();
  if (leader != raft::kNoNode) return reads_.Request(now);
  // There may be no other leader for long; clients do better to try another member.
  if (!router_.InTransfer(now)) reads_.FailAfter(node_->commit_index(), LeaderChangedError());
}

void RaftLoop::PublishStatus() {
  constexpr auto kOrder = std::memory_order_release;
  MemberStatus& status = parts_.status;
  const bool leads = node_->role() == raft::Role::kLeader;
  status.is_leader.store(leads, kOrder);
  status.leader.store(node_->lead(), kOrder);
  status.term.store(node_->term(), kOrder);
  status.committed_index.store(node_->commit_index(), kOrder);
  // A restarted member's commit index may lie below what it acknowledged; an applied entry of this
  // term covers that. A voter that is being added may acknowledge writes before this member does.
  status.read_now.store(leads && node_->IsOnlyVoter() && unapplied_conf_changes_ == 0 &&
                            node_->HasCommittedInTerm() && status.applied_term == node_->term() &&
                            !failed(),
                        kOrder);
}

}  // namespace member
