#include "member/raft_loop.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "base/log.h"
#include "base/status.h"
#include "member/errors.h"
#include "member/fault.h"

namespace member {
namespace {

constexpr base::Duration kBulkRecheck = std::chrono::milliseconds(1);
// A write of the WAL that takes so long is not waited for. The next round notices that.
constexpr base::Duration kSlowWrite = std::chrono::milliseconds(50);
constexpr size_t kVotersForAQuorumOfTwo = 3;

// A slow write collects thousands of acknowledgements, which would overflow the leader's inbox.
bool Supersedes(const raft::Message& later, const raft::Message& earlier) {
  const auto accepts = [](const raft::Message& message) {
    return message.type == raft::MessageType::kAppResp && !message.reject;
  };
  return accepts(later) && accepts(earlier) && later.to == earlier.to &&
         later.term == earlier.term && later.index >= earlier.index;
}

}  // namespace

RaftLoop::RaftLoop(std::unique_ptr<raft::RawNode> node, Parts parts)
    : node_(std::move(node)),
      parts_(std::move(parts)),
      router_(
          {.node = *node_,
           .waiters = parts_.waiters,
           .status = parts_.status,
           .observer = parts_.observer},
          {.self = parts_.id,
           .request_timeout = parts_.options.request_timeout(),
           .election_timeout = parts_.options.election_timeout(),
           .held_bytes_max = parts_.options.proposal_queue_bytes_max,
           .uncommitted_bytes_max = parts_.options.log_bytes_max,
           .bulk_write_bytes = parts_.options.bulk_write_bytes,
           .is_memory_full = [this] { return IsMemoryFull(); },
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
  parts_.state.backend().SetCommitLimit(0);
  PublishSynced();
  PublishStatus();
  AssessFitness(Now());
}

void RaftLoop::Start(RaftListener& listener) {
  listener_ = &listener;
  parts_.writer.Connect([this](LogAppend append, std::optional<base::Duration> sync_took) {
    OnWritten(std::move(append), sync_took);
  });
  next_tick_ = Now() + parts_.options.tick;
  parts_.executor.PostAt(next_tick_, [this] { Tick(); });
  parts_.executor.Post([this] {
    CampaignIfAlone();
    ScheduleRound();
  });
}

void RaftLoop::FailAll(const absl::Status& status) {
  parts_.status.read_now = false;
  parts_.inbox.Close();
  router_.FailAll(status);
  reads_.FailAfter(0, status);
}

base::Duration RaftLoop::OldestCall() const {
  return std::min(parts_.waiters.OldestProposal(), reads_.oldest());
}

void RaftLoop::TakeProposals() {
  parts_.inbox.TakeProposals(&taken_);
  for (ProposalPtr& proposal : taken_) router_.Add(std::move(proposal));
  taken_.clear();
}

// Voters wait an election timeout, less at most a tick, after they have heard from their leader.
bool RaftLoop::WasFollowedLately() const {
  const std::optional<base::Duration> after = reads_.followed_after();
  return after.has_value() && node_->lead_transferee() == raft::kNoNode &&
         Now() - *after < parts_.options.election_timeout() - parts_.options.tick;
}

void RaftLoop::Read(StatusCallback done, ReadKind kind) {
  if (kind != ReadKind::kOnAnyMember && node_->role() != raft::Role::kLeader)
    return done(LeaderChangedError());
  if (kind == ReadKind::kForFollower) {
    kind = ReadKind::kAsLeader;
    const bool is_quorum = node_->conf_state().voters.size() <= kVotersForAQuorumOfTwo;
    if (node_->HasCommittedInTerm() && !node_->HasPendingConfChange() &&
        (is_quorum || WasFollowedLately())) {
      parts_.waiters.WhenApplied(node_->commit_index(), Now() + parts_.options.request_timeout(),
                                 kind, std::move(done));
      if (is_quorum) return;
      done = [](const absl::Status&) {};  // the round serves the renewals that come next
    }
  }
  reads_.Add(std::move(done), kind, Now());
  ScheduleRound();
}

void RaftLoop::Step(raft::Message message, base::Duration arrived) {
  if (failed()) return;
  listener_->OnMessage(message, arrived);
  if (parts_.writer.full() && MayAddToWrites(message)) return;
  ScheduleRound();
  switch (message.type) {
    case raft::MessageType::kProp:
      return router_.AddForwarded(std::move(message), arrived);
    case raft::MessageType::kApp:
      if (!message.entries.empty() && IsMemoryFull()) return;  // the leader sends them again
      break;
    case raft::MessageType::kPreVote:
      if (IsRivalThatYields(message)) return;
      break;
    case raft::MessageType::kHeartbeat:
      if (message.term >= node_->term()) fitness_.OnLeaderHeard(Now());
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

// Two members whose requests for pre-votes cross would grant both, split the vote and wait another
// election timeout. So the lower id keeps silent, but only at first: it may be unable to win.
bool RaftLoop::IsRivalThatYields(const raft::Message& message) const {
  return node_->role() == raft::Role::kPreCandidate && message.from > parts_.id &&
         message.term == node_->term() + 1 && message.index == node_->last_index() &&
         Now() - role_since_ < parts_.options.election_timeout() / 2;
}

// Entries stay in memory until they are written and applied, and then until a snapshot covers them.
bool RaftLoop::IsMemoryFull() const {
  return parts_.writer.full() || parts_.apply.backlogged() || parts_.snapshotter.IsLogFull();
}

// Such a member can store no entry. A quorum that counted it would confirm reads, and so pass the
// health checks of the others, while every write fails.
bool RaftLoop::IsOutOfQuorum() const {
  return fitness_.stuck_on_disk() &&
         (parts_.status.fitness == Fitness::kWalHangs || IsMemoryFull());
}

// With entries, or with a response that has to wait for the WAL.
bool RaftLoop::MayAddToWrites(const raft::Message& message) const {
  return message.type == raft::MessageType::kApp || message.type == raft::MessageType::kVote ||
         message.type == raft::MessageType::kPreVote ||
         (message.type == raft::MessageType::kHeartbeat && message.term < node_->term());
}

void RaftLoop::StepNode(raft::Message message) {
  if (message.type == raft::MessageType::kTimeoutNow && unapplied_conf_changes_ > 0) {
    deferred_take_over_ = std::move(message);
    return;
  }
  const bool is_snapshot = message.type == raft::MessageType::kSnap;
  if (is_snapshot) snapshot_is_disputed_ = message.reject_hint != 0;
  const absl::Status status = node_->Step(std::move(message));
  if (absl::IsDataLoss(status)) return parts_.on_fatal(WithFault(Fault::kLostLog, status));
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
    AssessFitness(now);
    if (parts_.writer.writing()) parts_.inbox.HurryWrite();
    // An election does not time out while this member is still writing its vote.
    if (node_->lead() != raft::kNoNode || !parts_.writer.writing()) node_->Tick();
    CampaignIfAlone();
    TakeProposals();  // so that they time out behind a write that hangs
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
  const Fitness fitness =
      fitness_.Assess(now, parts_.writer.Wait(now), parts_.snapshotter.DiskWait(now));
  parts_.status.fitness = fitness;
  parts_.status.waits_out_stall = fitness_.WaitsOutStall(now);
  parts_.status.stuck_on_disk = fitness_.stuck_on_disk();
  const MemberOptions& options = parts_.options;
  // Without pre-vote, a fit member whose log is too short raises the term again and again, and each
  // time this member's timeout begins anew.
  if (node_->lead() != raft::kNoNode) last_led_term_ = node_->term();
  const bool others_have_failed = node_->term() > last_led_term_ + 1;
  int delay_ticks = fitness == Fitness::kFit || others_have_failed ? 0 : options.election_ticks;
  // The voters may need as long to write their votes as this candidate did.
  if (node_->role() == raft::Role::kCandidate) {
    const base::Duration wait = std::min(parts_.writer.last_wait(), options.request_timeout());
    delay_ticks += static_cast<int>(wait / options.tick);
  }
  node_->SetCampaignDelay(delay_ticks);
  node_->AllowCampaigns(options.may_campaign == nullptr || *options.may_campaign);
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
    AdaptToWal(now);
    // No proposal of this member could be answered before its write ends. They form the next batch.
    const bool hold = parts_.writer.writing() && !applies_ahead_;
    if (!hold) TakeProposals();
    router_.Flush(now, /*hold_own=*/hold);
    reads_.Flush(now);
    ProcessReady();
  }
  if (parts_.writer.writing() && !applies_ahead_) parts_.inbox.PauseProposals();
  if (router_.waits_for_apply() && !std::exchange(recheck_scheduled_, true))
    parts_.inbox.PostAt(Now() + kBulkRecheck, [this] { recheck_scheduled_ = false; });
  PublishStatus();
  round_scheduled_ = false;
}

// See docs/decisions/0098-a-member-applies-ahead-of-a-slow-wal.md.
void RaftLoop::AdaptToWal(base::Duration now) {
  const LogWriter& writer = parts_.writer;
  const bool slow = std::max(writer.Wait(now), writer.last_wait()) >= kSlowWrite;
  if (std::exchange(wal_is_slow_, slow) != slow) {
    parts_.inbox.SetWalIsSlow(slow);
    if (slow && writer.writing()) {
      parts_.inbox.HurryWrite();
      parts_.transport.RelieveReaders();
    }
  }
  // A start draws conclusions about the WAL from what is applied.
  applies_ahead_ = slow && !fitness_.stuck_on_disk() && !node_->IsOnlyVoter() &&
                   listener_->IsReady() && parts_.trust.verified();
  node_->SetApplyAhead(applies_ahead_);
}

void RaftLoop::ProcessReady() {
  do {
    while (!failed() && node_->HasReady()) Dispatch(node_->TakeReady());
    parts_.writer.Flush();
  } while (!failed() && node_->HasReady());
}

void RaftLoop::Dispatch(raft::Ready ready) {
  if (ready.soft_state) {
    role_since_ = Now();
    PublishStatus();
    listener_->OnSoftState(*ready.soft_state);
    parts_.observer.OnSoftState(ready.soft_state->lead, ready.soft_state->role, node_->term());
  }

  LogAppend append{
      .entries = std::move(ready.entries), .state = ready.hard_state, .must_sync = ready.must_sync};
  std::vector<raft::Message> votes;
  std::vector<raft::Message> applied;
  for (raft::Message& message : ready.messages) {
    if (message.to == raft::kAppendThread) append.responses = std::move(message.responses);
    if (message.to == raft::kApplyThread) applied = std::move(message.responses);
    if (message.type == raft::MessageType::kVote) votes.push_back(message);
  }
  std::erase_if(ready.messages, [silent = IsOutOfQuorum()](const raft::Message& message) {
    return message.to == raft::kAppendThread || message.to == raft::kApplyThread ||
           message.type == raft::MessageType::kVote ||
           (silent && message.type != raft::MessageType::kSnap);  // Send reports that one as failed
  });
  Send(std::move(ready.messages));

  // A request for votes speaks of a term and a log that a restart must not take back: the response
  // may reach the next process. It goes first, or a granted pre-vote would bring on a rival.
  append.responses.insert(append.responses.begin(), votes.begin(), votes.end());
  if (ready.snapshot != nullptr) {
    SaveSnapshot(ready.snapshot, ready.hard_state);
    if (failed()) return;
  }
  if (append.must_sync || !append.state.empty() || !append.responses.empty())
    parts_.writer.Append(std::move(append));

  if (!ready.committed_entries.empty()) HandOverCommitted(std::move(ready.committed_entries));
  if (failed()) return;
  for (raft::Message& response : applied) StepOwn(std::move(response));
  if (!ready.read_states.empty()) reads_.OnConfirmed(ready.read_states, Now());
  if (ready.soft_state) OnLeaderChange(ready.soft_state->lead);
  PublishStatus();
}

void RaftLoop::SaveSnapshot(const raft::SnapshotPtr& snapshot, const raft::HardState& state) {
  const raft::Index index = snapshot->metadata.index;
  restored_index_ = index;
  parts_.writer.Run([&trust = parts_.trust, from = node_->lead(),
                     index](wal::Log&) { return trust.OnCopyReceived(from, index); },
                    nullptr);
  parts_.snapshotter.SaveReceived(
      snapshot, state,
      [this, index, term = snapshot->metadata.term, disputed = snapshot_is_disputed_] {
        // Once the db is installed, watchers and reads would see it.
        if (disputed && parts_.options.reopens_on_disputed_db && parts_.trust.verified()) {
          return parts_.on_fatal(WithFault(
              Fault::kDisputedDb,
              absl::FailedPreconditionError("the leader has sent its db, which a peer disputes")));
        }
        parts_.apply.PushSnapshot(index, term, parts_.snapshotter.ReceivedDbPath(index));
      });
}

void RaftLoop::OnWritten(LogAppend append, std::optional<base::Duration> sync_took) {
  if (sync_took.has_value()) fitness_.OnWalSync(*sync_took, Now());
  parts_.storage.memory().Append(std::move(append.entries));
  std::vector<raft::Message> to_peers;
  for (raft::Message& response : append.responses) {
    if (response.to == parts_.id) {
      StepOwn(std::move(response));
    } else if (!to_peers.empty() && Supersedes(response, to_peers.back())) {
      to_peers.back() = std::move(response);
    } else {
      to_peers.push_back(std::move(response));
    }
  }
  Send(std::move(to_peers));
  PublishSynced();
}

void RaftLoop::StepOwn(raft::Message response) {
  // NotFound: this member has been removed since.
  const absl::Status stepped = node_->Step(std::move(response));
  if (!stepped.ok() && !absl::IsNotFound(stepped)) parts_.on_fatal(stepped);
}

void RaftLoop::Send(std::vector<raft::Message> messages) {
  const Fitness fitness = parts_.status.fitness;
  for (auto it = messages.begin(); it != messages.end();) {
    if (it->type == raft::MessageType::kHeartbeatResp)
      it->reject_hint = static_cast<uint64_t>(fitness);
    // etcd neither sets nor reads the field here either.
    if (it->type == raft::MessageType::kSnap) it->reject_hint = parts_.trust.disputed() ? 1 : 0;
    // The leader's consent to LeaderProbe.
    if (it->type == raft::MessageType::kHeartbeat)
      it->reject_hint = parts_.options.probes_silent_leader ? 1 : 0;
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
  PublishSynced();
  parts_.observer.OnCommitted(entries);
  parts_.apply.Push(std::move(entries));
}

void RaftLoop::OnLeaderChange(raft::NodeId leader) {
  if (std::exchange(last_leader_, leader) == leader) return;
  const base::Duration now = Now();
  if (leader != parts_.id) reads_.FailLeaderReads();
  if (leader != raft::kNoNode) return reads_.Request(now);
  // There may be no other leader for long; clients do better to try another member.
  if (!router_.InTransfer(now)) reads_.FailAfter(node_->commit_index(), LeaderChangedError());
}

// A start refuses a db file that is ahead of its WAL.
void RaftLoop::PublishSynced() {
  const raft::Index synced = node_->durable_commit_index();
  if (synced <= parts_.status.synced_index) return;
  parts_.status.synced_index = synced;
  parts_.state.backend().SetCommitLimit(synced);
}

void RaftLoop::PublishStatus() {
  constexpr auto kOrder = std::memory_order_release;
  MemberStatus& status = parts_.status;
  const bool leads = node_->role() == raft::Role::kLeader;
  if (node_->lead() == raft::kNoNode) {
    status.leaderless_last_term.store(node_->last_term(), kOrder);
    status.leaderless_last_index.store(node_->last_index(), kOrder);
  }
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
