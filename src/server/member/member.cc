#include "member/member.h"

#include <algorithm>
#include <future>
#include <thread>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "member/apply_loop.h"
#include "member/controllers/controllers.h"
#include "member/controllers/peer_set.h"
#include "member/db_check.h"
#include "member/db_damage.h"
#include "member/errors.h"
#include "member/housekeeper.h"
#include "member/log_storage.h"
#include "member/log_writer.h"
#include "member/lost_log.h"
#include "member/pending_reply.h"
#include "member/raft_loop.h"
#include "member/runtime.h"
#include "member/snapshotter.h"

namespace member {
namespace {

// Unacknowledged appends per follower. One whose syncs take seconds must go on getting them.
constexpr size_t kInflightMessagesMax = 4096;
constexpr uint64_t kInflightBytesMax = 16 << 20;
// Well below the time after which FitnessOf takes the db for hung.
constexpr base::Duration kLightLoadCommitInterval = std::chrono::milliseconds(1500);

}  // namespace

absl::StatusOr<std::unique_ptr<Member>> Member::Start(MemberOptions options,
                                                      peer::Transport& transport,
                                                      MemberObserver& observer) {
  std::unique_ptr<Member> member(new Member(std::move(options), transport, observer));
  RETURN_IF_ERROR(member->Open());
  return member;
}

Member::Member(MemberOptions options, peer::Transport& transport, MemberObserver& observer)
    : options_(std::move(options)),
      paths_(PathsOf(options_)),
      transport_(transport),
      observer_(observer),
      own_runtime_(options_.runtime == nullptr ? NewThreadRuntime(*options_.clock) : nullptr),
      runtime_(options_.runtime == nullptr ? *own_runtime_ : *options_.runtime),
      peer_client_(transport) {}

Member::~Member() {
  const absl::Status stopped = Stop();
  if (!stopped.ok()) LOG_WARN("failed to stop cleanly", {"error", stopped});
}

// --- starting and stopping ---

absl::Status Member::Open() {
  const base::Duration begun = options_.clock->Monotonic();
  ASSIGN_OR_RETURN(Bootstrapped found, Bootstrap(options_, DbOptions(), transport_));
  id_ = found.member_id;
  cluster_id_ = found.cluster_id;
  backend_ = std::move(found.backend);
  log_ = std::move(found.log);
  for (const std::string& note : found.notes) LOG_WARN(note);
  LOG_INFO("opened backend db", {"path", paths_.db},
           {"took", base::DurationText(options_.clock->Monotonic() - begun)});

  auto loaded = StateMachine::Open(options_, *backend_, std::move(found.membership), observer_,
                                   {.load_threads = runtime_.load_threads()});
  RETURN_IF_ERROR(WithDbAdvice(loaded.status()));
  state_ = *std::move(loaded);
  RETURN_IF_ERROR(FinishBootstrap(options_, found, *log_));
  lost_log_guard_ = std::make_unique<LostLogGuard>(
      LostLogGuard::Parts{.options = options_,
                          .id = id_,
                          .status = status_,
                          .membership = state_->membership(),
                          .peers = peer_client_,
                          .on_fatal = [this](const absl::Status& error) { Fatal(error); }},
      found.is_founding);
  hub_ = std::make_unique<mvcc::WatchHub>(store(), mvcc::WatchHubOptions{});
  LOG_INFO("kvstore restored", {"current-rev", store().current_revision()});
  // Only a restore leaves data in a db from before the first leader's term.
  if (backend_->term() == 1 && store().current_revision() > 1) {
    std::vector<raft::NodeId> others = membership()->Voters();
    std::erase(others, id_);
    trust_.set_restore_point({.revision = store().current_revision(), .peers = std::move(others)});
  }

  ASSIGN_OR_RETURN(std::unique_ptr<raft::RawNode> node, OpenRaft(found));
  ConnectLoops(std::move(node));
  ConnectServices();

  raft_->Start(*controllers_);
  transport_.Open({.member_id = id_, .cluster_id = cluster_id_}, *this);
  peer_set_->AddUnconfirmed(found.remote_members);
  peer_set_->Update();
  runtime_.Start(*backend_);
  return absl::OkStatus();
}

mvcc::BackendOptions Member::DbOptions() {
  mvcc::BackendOptions db;
  if (options_.backend_batch_interval > base::Duration{}) {
    db.batch_interval = options_.backend_batch_interval;
  } else {
    db.light_load_interval = kLightLoadCommitInterval;
  }
  if (options_.backend_batch_limit > 0) db.batch_operations_max = options_.backend_batch_limit;
  db.pending_bytes_max = options_.pending_bytes_max;
  db.commit_limit_timeout = options_.request_timeout();
  db.no_sync = options_.no_fsync;
  if (options_.quota_bytes > 0) {
    db.map_reserve_bytes = std::max<uint64_t>(
        db.map_reserve_bytes, static_cast<uint64_t>(options_.quota_bytes) / 10 * 11);
  }
  db.on_lock_wait = [path = paths_.db] {
    LOG_INFO("db file is flocked by another process, or taking too long", {"path", path});
  };
  db.on_fatal = [this](const absl::Status& error) { Fatal(error); };
  db.on_damage = [this](const absl::Status& error) { Fatal(WithDbAdvice(error)); };
  db.observer = &observer_;
  return db;
}

absl::StatusOr<std::unique_ptr<raft::RawNode>> Member::OpenRaft(Bootstrapped& found) {
  status_.applied_index =
      std::min(std::max(found.start_index, backend_->consistent_index()), found.hard_state.commit);
  inbox_ = std::make_unique<RaftInbox>(options_, id_, runtime_.raft(), runtime_.wal(), status_);
  storage_ =
      std::make_unique<MemberLogStorage>(*log_, runtime_.housekeeping(), *inbox_, found.hard_state,
                                         found.conf_state, found.start_index, found.start_term);
  storage_->memory().Append(std::move(found.entries));
  ASSIGN_OR_RETURN(auto node,
                   raft::RawNode::Create({.id = id_,
                                          .election_ticks = options_.election_ticks,
                                          .applied = status_.applied_index,
                                          .async_storage_writes = true,
                                          .max_inflight_msgs = kInflightMessagesMax,
                                          .max_inflight_bytes = kInflightBytesMax,
                                          .check_quorum = true,
                                          .pre_vote = options_.pre_vote,
                                          .skip_commit_responses = true,
                                          .requests_confirm_reads = true,
                                          .skip_quiet_heartbeats = options_.skip_quiet_heartbeats},
                                         storage_.get(), options_.random));
  if (found.is_new) {
    std::vector<raft::BootstrapPeer> founders;
    founders.reserve(found.bootstrap_members.size());
    for (const cluster::Member& founder : found.bootstrap_members)
      founders.push_back({.id = founder.id, .context = cluster::EncodeMember(founder)});
    RETURN_IF_ERROR(node->Bootstrap(founders));
  }
  LOG_INFO(found.is_new ? "starting local member" : "restarting local member",
           {"local-member-id", base::IdToHex(id_)}, {"cluster-id", base::IdToHex(cluster_id_)},
           {"commit-index", found.hard_state.commit}, {"last-index", storage_->LastIndex()});
  return node;
}

void Member::ConnectLoops(std::unique_ptr<raft::RawNode> node) {
  const auto fatal = [this](const absl::Status& error) { Fatal(error); };
  writer_ = std::make_unique<LogWriter>(LogWriter::Parts{.clock = *options_.clock,
                                                         .log = *log_,
                                                         .raft = *inbox_,
                                                         .status = status_,
                                                         .observer = observer_,
                                                         .queued_bytes_max = options_.log_bytes_max,
                                                         .on_fatal = fatal});
  housekeeper_ = std::make_unique<Housekeeper>(options_, *log_, status_, runtime_.housekeeping());

  const auto on_saved = [this](raft::Index index) {
    observer_.OnSnapshotSaved(index);
    housekeeper_->Wake();
  };
  snapshotter_ =
      std::make_unique<Snapshotter>(Snapshotter::Parts{.options = options_,
                                                       .paths = paths_,
                                                       .backend = *backend_,
                                                       .writer = *writer_,
                                                       .storage = *storage_,
                                                       .membership = state_->membership(),
                                                       .apply = runtime_.apply(),
                                                       .housekeeping = runtime_.housekeeping(),
                                                       .raft = *inbox_,
                                                       .status = status_,
                                                       .observer = observer_,
                                                       .on_saved = on_saved,
                                                       .on_fatal = fatal});

  const auto on_conf_change = [this](AppliedConfChange applied) {
    inbox_->Post([this, change = std::move(applied)] { raft_->OnConfChangeApplied(change); });
  };
  const auto on_installed = [this] {
    inbox_->Post([this] {
      OnMembershipChange();
      controllers_->publisher.RetrySoon();  // an entry inside a snapshot completes no proposal
    });
  };
  const auto on_applied = [this](raft::Index index) {
    hub_->WakeGroups();
    snapshotter_->OnApplied(index);
  };
  apply_ = std::make_unique<ApplyLoop>(ApplyLoop::Parts{.executor = runtime_.apply(),
                                                        .state = *state_,
                                                        .waiters = waiters_,
                                                        .status = status_,
                                                        .observer = observer_,
                                                        .backlog_bytes_max = options_.log_bytes_max,
                                                        .on_conf_change = on_conf_change,
                                                        .on_snapshot_installed = on_installed,
                                                        .on_applied = on_applied,
                                                        .on_fatal = fatal});

  raft_ = std::make_unique<RaftLoop>(std::move(node),
                                     RaftLoop::Parts{.options = options_,
                                                     .id = id_,
                                                     .first_read_context = inbox_->NextRequestId(),
                                                     .executor = runtime_.raft(),
                                                     .storage = *storage_,
                                                     .inbox = *inbox_,
                                                     .writer = *writer_,
                                                     .transport = transport_,
                                                     .state = *state_,
                                                     .trust = trust_,
                                                     .apply = *apply_,
                                                     .snapshotter = *snapshotter_,
                                                     .waiters = waiters_,
                                                     .status = status_,
                                                     .observer = observer_,
                                                     .on_fatal = fatal});
  inbox_->Connect(*raft_);
}

void Member::ConnectServices() {
  peer_set_ = std::make_unique<PeerSet>(id_, state_->membership(), transport_, status_);
  const auto oldest_call = [this] { return std::min(raft_->OldestCall(), leases_->OldestCall()); };
  controllers_ = std::make_unique<Controllers>(ControllerContext{.options = options_,
                                                                 .id = id_,
                                                                 .cluster_id = cluster_id_,
                                                                 .status = status_,
                                                                 .state = *state_,
                                                                 .backend = *backend_,
                                                                 .node = raft_->node(),
                                                                 .raft = *inbox_,
                                                                 .snapshotter = *snapshotter_,
                                                                 .transport = transport_,
                                                                 .peers = peer_client_,
                                                                 .observer = observer_,
                                                                 .oldest_call = oldest_call},
                                               [this] { OnMembershipChange(); });
  leases_ = std::make_unique<LeaseService>(LeaseService::Parts{.options = options_,
                                                               .id = id_,
                                                               .status = status_,
                                                               .membership = state_->membership(),
                                                               .lessor = lessor(),
                                                               .raft = *inbox_,
                                                               .peers = peer_client_,
                                                               .retries = runtime_.retries()});
  peer_service_ = std::make_unique<PeerService>(PeerService::Parts{
      .options = options_, .status = status_, .state = *state_, .leases = *leases_});
}

absl::Status Member::Stop() {
  if (stopped_.exchange(true)) return absl::OkStatus();
  transport_.Close();
  if (backend_ != nullptr) backend_->PrepareToStop();
  runtime_.Stop();
  if (raft_ != nullptr) {
    raft_->FailAll(StoppedError());
    controllers_->leader_transfer.FailAll();
    leases_->FailAll();
    lessor().Demote();
  }

  absl::Status stopped;
  if (writer_ != nullptr) {
    stopped = writer_->Finish();
    if (stopped.ok() && !status_.failed) backend_->SetCommitLimit(status_.committed_index);
  }
  if (backend_ != nullptr) stopped.Update(backend_->Stop());
  if (state_ != nullptr) store().StopCompactions();  // while their callers are still there
  if (log_ != nullptr) stopped.Update(log_->Close());
  return stopped;
}

void Member::HandOverLeadership() {
  if (status_.failed) return;  // its raft loop sends nothing any more
  if (!is_leader() || membership()->Voters().size() <= 1) {
    LOG_INFO(is_leader() ? "skipped leadership transfer for single voting member cluster"
                         : "skipped leadership transfer; local server is not leader",
             {"local-member-id", base::IdToHex(id_)},
             {"current-leader-member-id", base::IdToHex(leader())});
    return;
  }

  std::promise<absl::Status> promise;
  std::future<absl::Status> outcome = promise.get_future();
  StatusCallback done = [set = std::move(promise)](const absl::Status& s) mutable {
    set.set_value(s);
  };
  inbox_->Post([this, reply = PendingReply<StatusCallback>(std::move(done))]() mutable {
    controllers_->leader_transfer.MoveToBestVoter(reply.Take());
  });
  // The transfer ends by its own timeout, unless the raft loop hangs.
  const auto waited = outcome.wait_for(request_timeout() + std::chrono::seconds(1));
  const absl::Status moved =
      waited == std::future_status::ready ? outcome.get() : TimeoutLeaderTransferError();
  if (!moved.ok()) {
    LOG_WARN("leadership transfer failed", {"local-member-id", base::IdToHex(id_)},
             {"error", moved});
    return;
  }
  // Proposals that were sent here before the others knew the successor are still to be passed on.
  std::this_thread::sleep_for(std::chrono::milliseconds(100));
}

void Member::Fatal(const absl::Status& error) {
  if (status_.failed.exchange(true)) return;
  status_.read_now = false;
  if (IsLostLog(error)) {
    if (const absl::Status kept = RememberLostLog(options_, error); !kept.ok())
      LOG_ERROR("failed to record that this member must not restart", {"error", kept});
  }
  observer_.OnFatal(error);
}

// --- the API ---

void Member::WhenReady(absl::AnyInvocable<void()> done) {
  if (ready()) return done();
  inbox_->Post([this, then = std::move(done)]() mutable {
    controllers_->publisher.WhenReady(std::move(then));
  });
}

bool Member::ready() const { return controllers_->publisher.ready(); }

void Member::set_response_sink(ResponseSink& sink) { apply_->set_response_sink(sink); }

void Member::Propose(RequestKind kind, std::string_view message, ProposalPtr proposal) {
  inbox_->Propose(kind, message, std::move(proposal));
}

bool Member::ProposeQuietly(RequestKind kind, std::string_view message, ProposalPtr proposal) {
  return inbox_->ProposeQuietly(kind, message, std::move(proposal));
}

bool Member::RunIfIdle() { return inbox_->RunIfIdle(); }

bool Member::RunAndSyncIfIdle(absl::FunctionRef<void()> before_sync) {
  return inbox_->RunAndSyncIfIdle(before_sync);
}

void Member::AdvanceSnapshot() {
  snapshotter_->Request();
  Propose(RequestKind::kAlarm, "", std::make_unique<CallbackProposal>(nullptr));  // lists alarms
}

uint64_t Member::NextRequestId() { return inbox_->NextRequestId(); }

void Member::RaiseNoSpace(StatusCallback done) { controllers_->no_space.Raise(std::move(done)); }

// ReadNow() alone is enough for clients, but a learner may apply faster than the only voter.
bool Member::NeedsReadIndex() const { return !ReadNow() || membership()->members.size() != 1; }

void Member::Read(StatusCallback done) {
  if (!NeedsReadIndex()) return done(absl::OkStatus());
  inbox_->Read(std::move(done));
}

bool Member::ReadQuietly(StatusCallback done) {
  if (NeedsReadIndex()) return inbox_->ReadQuietly(std::move(done));
  done(absl::OkStatus());
  return false;
}

uint64_t Member::AddMember(std::vector<std::string> peer_urls, bool learner, ProposalPtr proposal) {
  return controllers_->reconfig.AddMember(std::move(peer_urls), learner, std::move(proposal));
}

void Member::RemoveMember(uint64_t id, ProposalPtr proposal) {
  controllers_->reconfig.RemoveMember(id, std::move(proposal));
}

void Member::UpdateMember(uint64_t id, std::vector<std::string> peer_urls, ProposalPtr proposal) {
  controllers_->reconfig.UpdateMember(id, std::move(peer_urls), std::move(proposal));
}

void Member::PromoteMember(uint64_t id, ProposalPtr proposal) {
  controllers_->reconfig.PromoteMember(id, std::move(proposal));
}

void Member::MoveLeader(uint64_t id, StatusCallback done) {
  inbox_->Post([this, id, reply = PendingReply<StatusCallback>(std::move(done))]() mutable {
    controllers_->leader_transfer.Move(id, reply.Take());
  });
}

// --- the transport ---

void Member::OnMembershipChange() {
  peer_set_->Update();
  if (IsRemoved(id_)) OnSelfRemoved();
}

void Member::OnMessage(raft::Message message) {
  if (lost_log_guard_->Admits(message)) inbox_->Step(std::move(message));
}

bool Member::OnMessageQuietly(raft::Message message) {
  return lost_log_guard_->Admits(message) && inbox_->StepQuietly(std::move(message));
}

void Member::WakeRaft() { inbox_->Wake(); }

bool Member::IsRemoved(raft::NodeId id) const { return membership()->removed.contains(id); }

void Member::OnUnreachable(raft::NodeId id) {
  inbox_->Post([this, id] { raft_->node().ReportUnreachable(id); });
}

void Member::OnPeerDown(raft::NodeId id) {
  inbox_->Post([this, id] { controllers_->failure_detector.OnPeerDown(id); });
}

void Member::OnSnapshotSent(raft::NodeId id, bool ok) {
  snapshotter_->OnSent(ok);
  inbox_->Post([this, id, ok] { controllers_->snapshot_backoff.OnSnapshotSent(id, ok); });
}

void Member::OnSelfRemoved() {
  if (removed_.exchange(true)) return;
  LOG_WARN("server error", {"error", "the member has been permanently removed from the cluster"});
  LOG_WARN("data-dir used by this member must be removed");
  inbox_->Post([this] { raft_->OnSelfRemoved(); });
  observer_.OnRemoved();
}

absl::StatusOr<peer::OutgoingSnapshot> Member::OpenSnapshot() {
  return snapshotter_->OpenOutgoing();
}

absl::StatusOr<std::unique_ptr<peer::SnapshotSink>> Member::ReceiveSnapshot(raft::Index index) {
  return snapshotter_->OpenIncoming(index);
}

}  // namespace member
