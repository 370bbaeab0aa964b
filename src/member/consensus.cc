#include "member/consensus.h"

#include <algorithm>
#include <utility>

#include "base/limit.h"
#include "base/status.h"
#include "member/errors.h"
#include "raft/codec.h"

namespace member {

Consensus::Consensus(std::unique_ptr<raft::RawNode> node, MemberLogStorage& storage, wal::Log& log,
                     ApplyLoop& apply, PendingProposals& pending, peer::Transport& transport,
                     const base::Clock& clock, ConsensusOptions options,
                     ConsensusCallbacks callbacks)
    : node_(std::move(node)),
      storage_(storage),
      log_(log),
      apply_(apply),
      transport_(transport),
      clock_(clock),
      options_(options),
      callbacks_(std::move(callbacks)),
      next_tick_(clock.Monotonic() + options.tick),
      router_(*node_, apply, pending,
              {.self = options.id,
               .request_timeout = options.request_timeout,
               .election_timeout = options.tick * options.election_ticks,
               .held_bytes_max = options.inbox_bytes_max}),
      reads_(*node_, apply, options.first_read_context, options.request_timeout),
      failover_(*node_, {.self = options.id,
                         .turn = options.tick / 4,
                         .patience = options.tick * options.election_ticks}),
      last_tick_(clock.Monotonic()) {
  PublishState();
}

Consensus::~Consensus() { Stop(); }

void Consensus::Start() {
  thread_ = std::thread([this] { ThreadMain(); });
}

void Consensus::Stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  if (thread_.joinable()) thread_.join();
  read_now_.store(false);
  Inbox left;
  {
    const std::lock_guard lock(mutex_);
    left = std::exchange(inbox_, {});
  }
  for (ProposalPtr& proposal : left.proposals) proposal->Done({.status = StoppedError()});
  for (auto& done : left.reads) done(StoppedError());
  router_.FailAll(StoppedError());
  reads_.FailAll(StoppedError());
}

void Consensus::Propose(ProposalPtr proposal) { Enqueue(std::move(proposal), /*quietly=*/false); }

bool Consensus::ProposeQuietly(ProposalPtr proposal) {
  return Enqueue(std::move(proposal), /*quietly=*/true);
}

// More is worth a wake-up: then sockets, log and store work side by side.
bool Consensus::IsLittleLocked() const {
  return inbox_.proposals.size() <= options_.inline_apply_max && inbox_.reads.empty() &&
         inbox_.messages.empty() && inbox_.tasks.empty() && inbox_.peers_down.empty();
}

bool Consensus::Enqueue(ProposalPtr proposal, bool quietly) {
  const size_t bytes = proposal->data.size();
  absl::Status refused;
  {
    const std::lock_guard lock(mutex_);
    if (stopping_) {
      refused = StoppedError();
    } else if (inbox_bytes_ > options_.inbox_bytes_max) {
      base::LimitReached(base::Limit::kProposalQueueBytes);
      refused = TooManyRequestsError();
    } else if (committed_index() > apply_.applied_index() + options_.apply_lag_max) {
      refused = TooManyRequestsError();
    } else {
      inbox_bytes_ += bytes;
      inbox_.proposals.push_back(std::move(proposal));
      if (!waiting_) return false;
      // For those behind the first, its caller comes.
      if (quietly && IsLittleLocked()) return inbox_.proposals.size() == 1;
      waiting_ = false;
    }
  }
  if (refused.ok()) {
    wake_.notify_one();
  } else {
    // NOLINTNEXTLINE(bugprone-use-after-move): moved only where it was not refused
    proposal->Done({.status = std::move(refused)});
  }
  return false;
}

bool Consensus::RunIfIdle() {
  std::unique_lock lock(mutex_);
  if (!waiting_ || stopping_ || inbox_.empty()) return false;
  waiting_ = false;
  lent_ = true;
  lock.unlock();
  RunOnce();
  lock.lock();
  lent_ = false;
  const bool little = IsLittleLocked();
  const bool more = !inbox_.empty();
  waiting_ = little;
  lock.unlock();
  returned_.notify_one();
  if (!little) wake_.notify_one();
  return little && more;
}

void Consensus::ProposeConfChange(const raft::ConfChange& change, ProposalPtr proposal) {
  std::string data;
  raft::EncodeConfChange(change, &data);
  proposal->type = raft::EntryType::kConfChange;
  proposal->data = raft::Buffer::Own(std::move(data));
  proposal->started = clock_.Monotonic();
  Propose(std::move(proposal));
}

void Consensus::Read(absl::AnyInvocable<void(const absl::Status&)> done) {
  bool stopped = false;
  {
    const std::lock_guard lock(mutex_);
    stopped = stopping_;
    if (!stopped) inbox_.reads.push_back(std::move(done));
    waiting_ = false;
  }
  if (stopped) {
    // NOLINTNEXTLINE(bugprone-use-after-move): moved only where it was not refused
    done(StoppedError());
  } else {
    wake_.notify_one();
  }
}

bool Consensus::Step(raft::Message message) {
  uint64_t bytes = sizeof message;
  for (const raft::Entry& entry : message.entries) bytes += sizeof entry + entry.data.size();
  const std::lock_guard lock(mutex_);
  if (stopping_ || inbox_.messages.size() >= options_.inbox_messages_max ||
      inbox_message_bytes_ > options_.inbox_message_bytes_max) {
    return false;
  }
  inbox_message_bytes_ += bytes;
  inbox_.messages.push_back(std::move(message));
  if (std::exchange(waiting_, false)) wake_.notify_one();
  return true;
}

void Consensus::OnPeerDown(raft::NodeId id) {
  if (!options_.pre_vote) return;
  const std::lock_guard lock(mutex_);
  if (stopping_) return;
  inbox_.peers_down.push_back(id);
  waiting_ = false;
  wake_.notify_one();
}

void Consensus::OnSelfRemoved() {
  Post([this] { router_.OnSelfRemoved(); });
}

void Consensus::Post(absl::AnyInvocable<void()> task) {
  const std::lock_guard lock(mutex_);
  if (stopping_) return;
  inbox_.tasks.push_back(std::move(task));
  waiting_ = false;
  wake_.notify_one();
}

void Consensus::ThreadMain() {
  while (true) {
    RunOnce();
    std::unique_lock lock(mutex_);
    if (stopping_) return;
    if (!inbox_.empty()) continue;
    const base::Duration now = clock_.Monotonic();
    const base::Duration due = NextDue();
    if (due <= now) continue;
    waiting_ = true;
    wake_.wait_for(lock, due - now, [this] { return stopping_ || !inbox_.empty(); });
    returned_.wait(lock, [this] { return !lent_; });
    waiting_ = false;
  }
}

base::Duration Consensus::RunOnce() {
  Inbox inbox;
  {
    const std::lock_guard lock(mutex_);
    inbox = std::exchange(inbox_, {});
    inbox_bytes_ = 0;
    inbox_message_bytes_ = 0;
  }
  if (!failed_) Handle(std::move(inbox));
  base::Duration now = clock_.Monotonic();
  while (!failed_ && next_tick_ <= now) {
    TickOnce(now);
    // After a long stall (a suspended process) missed ticks are not made up for, or every peer
    // would be given up at once.
    next_tick_ =
        std::max(next_tick_ + options_.tick, now - options_.tick * options_.election_ticks);
    now = clock_.Monotonic();
  }
  if (!failed_) failover_.Run(now);
  // Twice, since the first round of work may end an election that proposals were held for.
  for (int round = 0; round < 2 && !failed_; ++round) {
    router_.Flush(clock_.Monotonic());
    ProcessReady();
  }
  if (!failed_) PublishState();
  return NextDue() - now;
}

base::Duration Consensus::NextDue() const { return std::min(next_tick_, failover_.due()); }

void Consensus::Handle(Inbox inbox) {
  for (auto& task : inbox.tasks) task();
  if (failed_) return;  // a task found the disk broken

  const base::Duration now = clock_.Monotonic();
  for (raft::Message& message : inbox.messages) {
    if (message.type == raft::MessageType::kProp) {
      router_.AddForwarded(std::move(message), now);
      continue;
    }
    // Entries stay in memory until they are applied. The leader sends these again.
    if (message.type == raft::MessageType::kApp && !message.entries.empty() && apply_.backlogged())
      continue;
    router_.Observe(message, now);
    const absl::Status status = node_->Step(std::move(message));
    if (absl::IsDataLoss(status)) return Fail(status);
  }
  // After the messages, among which may be the last ones of that peer.
  for (const raft::NodeId id : inbox.peers_down) failover_.OnPeerDown(id, now);
  router_.Add(std::move(inbox.proposals));
  reads_.Add(std::move(inbox.reads), now);
}

void Consensus::ProcessReady() {
  while (!failed_ && node_->HasReady()) {
    raft::Ready ready = node_->TakeReady();
    if (ready.soft_state) {
      PublishState();
      callbacks_.soft_state(ready.soft_state->lead, ready.soft_state->role, node_->term());
    }
    if (!ready.messages.empty()) transport_.Send(std::move(ready.messages));
    if (ready.snapshot != nullptr) {
      if (const absl::Status saved = PersistSnapshot(*ready.snapshot, ready.hard_state);
          !saved.ok())
        return Fail(saved);
    }
    if (const absl::Status saved = Persist(ready); !saved.ok()) return Fail(saved);
    storage_.memory().Append(std::move(ready.entries));
    if (ready.snapshot != nullptr) {
      if (const absl::Status installed = InstallSnapshot(*ready.snapshot); !installed.ok())
        return Fail(installed);
    }
    // What a changed configuration allows or forbids must be known before this member votes or
    // answers, unless it leads: then the answers are its own.
    const bool leads = node_->role() == raft::Role::kLeader;
    if (leads && !ready.messages_after_write.empty())
      transport_.Send(std::move(ready.messages_after_write));
    if (!ready.committed_entries.empty()) ApplyCommitted(std::move(ready.committed_entries));
    if (failed_) return;
    if (!leads && !ready.messages_after_write.empty())
      transport_.Send(std::move(ready.messages_after_write));
    if (!ready.read_states.empty()) reads_.OnConfirmed(ready.read_states, clock_.Monotonic());
    node_->Advance();
    if (ready.soft_state) OnLeaderChange(ready.soft_state->lead);
    PublishState();
  }
}

void Consensus::ApplyCommitted(std::vector<raft::Entry> entries) {
  const bool conf_change = std::any_of(entries.begin(), entries.end(), [](const auto& e) {
    return e.type != raft::EntryType::kNormal;
  });
  committed_.store(entries.back().index, std::memory_order_release);
  apply_.Push(std::move(entries));
  if (conf_change) {
    apply_.Drain();
    PassConfChanges();
  } else {
    apply_.TryRun(options_.inline_apply_max);
  }
}

// The database lies beside the member's own, durably. After a crash here the log does not begin
// with the snapshot yet, or it does and the start puts the database in place.
absl::Status Consensus::PersistSnapshot(const raft::Snapshot& snapshot,
                                        const raft::HardState& state) {
  RETURN_IF_ERROR(callbacks_.save_snapshot(snapshot));
  const raft::SnapshotMetadata& metadata = snapshot.metadata;
  RETURN_IF_ERROR(log_.SaveSnapshotRecord({.index = metadata.index,
                                           .term = metadata.term,
                                           .conf_state = {.voters = metadata.conf_state.voters,
                                                          .learners = metadata.conf_state.learners,
                                                          .auto_leave = false}}));
  // The log may begin at a snapshot only once its index is known to be committed. No more than
  // that is claimed: the entries after it are not written yet.
  std::optional<wal::HardState> commit;
  if (!state.empty())
    commit = wal::HardState{.term = state.term, .vote = state.vote, .commit = metadata.index};
  RETURN_IF_ERROR(log_.Save({}, commit, /*sync=*/true));
  return storage_.ApplySnapshot(std::make_shared<raft::Snapshot>(snapshot));
}

absl::Status Consensus::InstallSnapshot(const raft::Snapshot& snapshot) {
  const raft::SnapshotMetadata& metadata = snapshot.metadata;
  RETURN_IF_ERROR(apply_.Install(metadata.index, metadata.term,
                                 [&] { return callbacks_.install_snapshot(snapshot); }));
  log_.ReleaseTo(metadata.index);
  committed_.store(metadata.index, std::memory_order_release);
  return absl::OkStatus();
}

absl::Status Consensus::Persist(const raft::Ready& ready) {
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
  const base::Duration begun = clock_.Monotonic();
  RETURN_IF_ERROR(log_.Save(views_, state, ready.must_sync));
  wal_bytes_.store(log_.written_bytes(), std::memory_order_relaxed);
  if (ready.must_sync) callbacks_.fsync(clock_.Monotonic() - begun);
  return absl::OkStatus();
}

void Consensus::PassConfChanges() {
  for (ApplyLoop::ConfChange& change : apply_.TakeConfChanges()) {
    if (change.verdict.skipped) continue;
    const auto conf_state = node_->ApplyConfChange(change.verdict.change);
    if (!conf_state.ok()) return Fail(conf_state.status());
    if (change.verdict.change.node_id != raft::kNoNode)
      callbacks_.conf_change(change.verdict.change);
  }
}

void Consensus::OnLeaderChange(raft::NodeId leader) {
  if (std::exchange(last_leader_, leader) == leader) return;
  const base::Duration now = clock_.Monotonic();
  if (leader != raft::kNoNode) return reads_.Request(now);
  if (router_.InTransfer(now)) return;
  // There may be no other leader for long; clients do better to try another member.
  reads_.FailAll(LeaderChangedError());
  apply_.FailWaitersAfter(node_->commit_index(), LeaderChangedError());
}

bool Consensus::stalled() const {
  constexpr int kMissedTicks = 3;
  return clock_.Monotonic() - last_tick_.load() > kMissedTicks * options_.tick;
}

void Consensus::CampaignIfAlone() {
  if (node_->IsOnlyVoter() && node_->role() == raft::Role::kFollower) node_->Campaign();
}

void Consensus::TickOnce(base::Duration now) {
  last_tick_.store(now);
  node_->Tick();
  CampaignIfAlone();
  router_.Tick(now);
  reads_.Tick(now);
  callbacks_.tick();
}

void Consensus::PublishState() {
  const bool leads = node_->role() == raft::Role::kLeader;
  is_leader_.store(leads, std::memory_order_release);
  leader_.store(node_->lead(), std::memory_order_release);
  term_.store(node_->term(), std::memory_order_release);
  committed_.store(node_->commit_index(), std::memory_order_release);
  // A restarted member's commit index may lie below what it acknowledged; an applied entry of this
  // term covers that.
  read_now_.store(leads && node_->IsOnlyVoter() && node_->HasCommittedInTerm() &&
                      apply_.applied_term() == node_->term(),
                  std::memory_order_release);
}

void Consensus::Fail(const absl::Status& status) {
  failed_ = true;
  read_now_.store(false);
  callbacks_.fatal(status);
}

}  // namespace member
