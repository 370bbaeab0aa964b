#include "sim/process.h"

#include <algorithm>
#include <utility>

#include "base/status.h"
#include "sim/cluster.h"
#include "sim/requests.h"

namespace sim {
namespace {

constexpr Lane kLanes[] = {Lane::kRaft,    Lane::kWal,          Lane::kApply,
                           Lane::kBackend, Lane::kHousekeeping, Lane::kRetries};

}  // namespace

Process::Process(Cluster& cluster, Machine& machine)
    : cluster_(cluster),
      world_(cluster.world()),
      machine_(machine),
      files_(machine.disk(), cluster.breakage(), [this] { WaitForWalSync(); }),
      runtime_(machine.clock()) {}

Process::~Process() {
  Kill();
  watch_.reset();
  outgoing_snapshots.clear();
  if (member_ != nullptr) cluster_.network().DropCallsOf(machine_);
  member_.reset();
}

void Process::Prepare(member::MemberOptions options) {
  options.files = &files_;
  options.clock = &machine_.clock();
  options.random = &world_.random();
  options.runtime = &runtime_;
  options.confirms_db_copies = options.checks_db_at_start;
  options.checks_db_at_start = options.checks_db_at_start && machine_.run() > 1;
  options_ = std::move(options);
  if (machine_.has_autopilot && !machine_.is_pod())
    autopilot_ = std::make_unique<Autopilot>(cluster_, machine_, options_);
}

absl::Status Process::Start() {
  if (autopilot_ != nullptr) options_ = autopilot_->options();
  ASSIGN_OR_RETURN(member_, member::Member::Start(options_, *this, *this));
  wal_synced_ = member_->wal().last_index();
  if (autopilot_ != nullptr) autopilot_->OnOpened(*member_);
  watch_ = std::make_unique<Watch>(world_, cluster_.oracle().model(), member_->watch_hub(),
                                   machine_.watch_revision);
  if (member_->options().confirms_db_copies)
    start_check_ = std::make_unique<StartCheck>(cluster_, machine_, *member_);
  return absl::OkStatus();
}

absl::Status Process::Stop() {
  outgoing_snapshots.clear();
  absl::Status stopped = member_->Stop();
  cluster_.network().DropCallsOf(machine_);
  if (stopped.ok() && fatal_.ok() && open_calls > 0)
    world_.Fail("{} stops and leaves {} calls without a response", machine_.name(), open_calls);
  return stopped;
}

void Process::Kill() {
  killed_ = true;
  files_.Kill();
  if (autopilot_ != nullptr) autopilot_->Kill();
  runtime_.apply().Stop();
}

// --- scheduling ---

member::ManualExecutor& Process::executor(Lane lane) {
  if (lane == Lane::kRaft) return runtime_.raft();
  if (lane == Lane::kWal) return runtime_.wal();
  if (lane == Lane::kApply) return runtime_.apply();
  return lane == Lane::kHousekeeping ? runtime_.housekeeping() : runtime_.retries();
}

Duration Process::DueOf(Lane lane) {
  if (lane == Lane::kWal && in_sync()) return kNever;
  Schedule& next = schedule(lane);
  const Duration ready = lane == Lane::kBackend ? std::max(backend_due_, world_.now())
                                                : machine_.clock().When(executor(lane).due());
  if (ready != kNever) next.run_at = std::min(next.run_at, ready + next.latency);
  return std::max({next.run_at, next.stalled_until, paused_until_});
}

Duration Process::Due() {
  Duration due = autopilot_ == nullptr ? kNever : std::max(autopilot_->Due(), paused_until_);
  next_lane_.reset();
  if (!started()) return due;
  for (const Lane lane : kLanes) {
    if (const Duration at = DueOf(lane); at < due) {
      due = at;
      next_lane_ = lane;
    }
  }
  return due;
}

void Process::Run() {
  if (!next_lane_.has_value()) {
    backend_due_ = world_.now();  // it may begin a defragmentation
    return autopilot_->Run();
  }
  const Lane lane = *next_lane_;
  Schedule& next = schedule(lane);
  next.run_at = kNever;
  // Now and then a thread has to wait long for a processor.
  const Duration latency_max = world_.OneIn(50) ? milliseconds(30) : milliseconds(1);
  next.latency = world_.Between(microseconds(10), latency_max);
  if (const Duration usual = machine_.wal_latency; lane == Lane::kWal && usual > Duration::zero())
    next.latency = world_.Between(usual * 5 / 6, usual * 7 / 6);

  if (lane == Lane::kBackend) {
    if (cluster_.breakage() == Breakage::kDbAhead) member_->backend().SetCommitLimit(UINT64_MAX);
    const Duration wait = member_->backend().RunOnce();
    const bool held = member_->backend().sizes().commit_held;
    if (!std::exchange(commit_held_, held) && held) world_.Note(Count::kHeldCommits);
    const MachineClock& clock = machine_.clock();
    backend_due_ = wait == kNever ? kNever : clock.When(clock.Monotonic() + wait);
    return;
  }
  const uint64_t applied = member_->applied_index();
  MarkStalledLanesBusy();
  executor(lane).RunBatch();
  // The backend has no executor that would say when it has work.
  const bool released = commit_held_ && !member_->backend().sizes().commit_held;
  if (lane == Lane::kApply || member_->applied_index() != applied || released)
    backend_due_ = world_.now();
}

void Process::MarkStalledLanesBusy() {
  for (const Lane lane : {Lane::kApply, Lane::kWal})
    executor(lane).set_busy(world_.now() < schedule(lane).stalled_until);
  if (machine_.wal_latency > Duration::zero()) executor(Lane::kWal).set_busy(true);
}

void Process::RunInline(bool may_sync) {
  MarkStalledLanesBusy();
  while (alive() && (may_sync ? member_->RunAndSyncIfIdle([] {}) : member_->RunIfIdle())) {
  }
  backend_due_ = world_.now();
}

void Process::WaitForWalSync() {
  const Duration delay = machine_.wal_sync_delay;
  if (delay == Duration::zero() || !alive() || !in_sync()) return;
  if (++wal_syncs_ % (machine_.quick_wal_syncs + 1) != 0) return;
  world_.Note(Count::kSlowSyncs);
  world_.RunFor(delay);
}

void Process::Stall(Lane lane, Duration duration) {
  schedule(lane).stalled_until = world_.now() + duration;
}

void Process::Pause(Duration duration) { paused_until_ = world_.now() + duration; }

void Process::Resume() {
  paused_until_ = std::min(paused_until_, world_.now());
  for (Schedule& lane : lanes_) lane.stalled_until = {};
}

void Process::StartDefragmentation() {
  member_->backend().StartDefragment([](const absl::Status&) {});
  backend_due_ = world_.now();
}

bool Process::InDefragmentation() {
  const auto names = machine_.disk().List(base::DirName(kDbPath));
  return names.ok() && std::any_of(names->begin(), names->end(), [](const std::string& name) {
           return name.starts_with("db.tmp.");
         });
}

// --- observer ---

void Process::OnSoftState(uint64_t leader, raft::Role role, uint64_t term) {
  if (killed_) return;
  ++role_changes_;
  world_.Trace("{}: role {}, leader {:x}, term {}", machine_.name(), static_cast<int>(role), leader,
               term);
  if (leader != raft::kNoNode && machine_.is_heard_by_oracle())
    cluster_.oracle().OnLeader(term, leader);
}

void Process::OnEarlyElection(member::LeaderFailure failure) {
  if (killed_ || failure != member::LeaderFailure::kSilent) return;
  world_.Note(Count::kSilentLeaders);
  world_.Trace("{}: gives up a silent leader", machine_.name());
}

// A received snapshot replaces the log without an append.
raft::Index Process::SyncedIndex() const {
  return std::max(wal_synced_, member_->status().snapshot_index.load());
}

void Process::OnFsync(Duration) {
  if (alive()) wal_synced_ = member_->wal().last_index();
}

void Process::OnCommit(const Commit&) {
  if (!alive()) return;
  if (const raft::Index index = member_->backend().durable_index(); index > SyncedIndex()) {
    world_.Fail("the db file of {} holds entry {}, and its WAL is synced up to {}", machine_.name(),
                index, SyncedIndex());
  }
}

void Process::OnCommitted(std::span<const raft::Entry> entries) {
  if (killed_ || !machine_.is_heard_by_oracle()) return;
  cluster_.oracle().OnCommitted(machine_.name(), entries);
  for (const raft::Entry& entry : entries) {
    if (entry.type != raft::EntryType::kNormal && runtime_.apply().busy())
      world_.Note(Count::kChangesBehindApply);
    if (entry.index <= SyncedIndex()) continue;
    world_.Note(Count::kAppliedAhead);
    if (entry.type != raft::EntryType::kNormal)
      world_.Fail("{} applies the membership change {} unsynced", machine_.name(), entry.index);
  }
}

void Process::OnSnapshotInstall(bool running) {
  if (running) return;
  world_.Note(Count::kSnapshotsInstalled);
  world_.Trace("{}: installed a snapshot at {}", machine_.name(),
               member_->backend().consistent_index());
}

void Process::OnDefragment(Duration, const absl::Status& status) {
  if (status.ok()) world_.Note(Count::kDefragmentations);
}

// --- transport ---

void Process::OnForwarded(const raft::Message& proposal) {
  for (const raft::Entry& entry : proposal.entries)
    forwarded_at_[RequestNumberOf(entry)] = world_.now();
}

void Process::CheckOutgoing(const raft::Message& message) {
  if (message.type == raft::MessageType::kSnap && !member_->trust().verified())
    world_.Fail("{} sends its db before it has passed its check", machine_.name());
  if (message.type != raft::MessageType::kProp) return;
  const Duration deadline = 2 * member_->options().election_timeout() * 102 / 100;  // clocks drift
  for (const raft::Entry& entry : message.entries) {
    const uint64_t number = RequestNumberOf(entry);
    const auto came = forwarded_at_.find(number);
    if (number == 0 || came == forwarded_at_.end()) continue;
    world_.Note(Count::kPassedOn);
    if (world_.now() - came->second > deadline)
      world_.Fail("{} passes request {} on after its deadline", machine_.name(), number);
  }
}

void Process::Send(std::vector<raft::Message> messages) {
  if (!alive()) return;
  for (raft::Message& message : messages) {
    CheckOutgoing(message);
    if (peers_.contains(message.to)) {
      cluster_.network().Send(machine_, std::move(message));
    } else if (message.type == raft::MessageType::kSnap) {
      host_->OnSnapshotSent(message.to, /*ok=*/false);
    }
  }
}

std::optional<Duration> Process::ActiveSince(raft::NodeId id) const {
  const Machine* other = cluster_.Find(id);
  if (other == nullptr || !peers_.contains(id)) return std::nullopt;
  return streams_.ActiveSince(*other);
}

// Messages arrive whole, so no bytes come between them. The round trip is that before any fault.
std::vector<peer::PeerFacts> Process::Peers() const {
  std::vector<peer::PeerFacts> facts;
  for (const raft::NodeId id : peers_) facts.push_back({.id = id, .round_trip = milliseconds(2)});
  return facts;
}

void Process::StartCall(peer::Call call) {
  if (!killed_) cluster_.network().Call(machine_, std::move(call));
}

absl::StatusOr<peer::Answer> Process::Ask(const std::string& url, const peer::Question& question,
                                          Duration) {
  return cluster_.network().Ask(machine_, url, question);
}

}  // namespace sim
