#include "member/member.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "base/limit.h"
#include "base/log.h"
#include "base/status.h"
#include "member/errors.h"
#include "member/join.h"
#include "member/strict_wire.h"
#include "proto/internal.pb.h"
#include "wal/snap_file.h"

namespace member {
namespace {

namespace pb = etcdserverpb;

constexpr base::Duration kExpiryInterval = std::chrono::milliseconds(500);
constexpr size_t kExpiredPerRound = 500;
constexpr size_t kCheckpointsPerRound = 1000;
constexpr base::Duration kVersionCheckInterval = std::chrono::seconds(4);
constexpr base::Duration kLiftCheckInterval = std::chrono::seconds(4);
constexpr base::Duration kVersionTimeout = std::chrono::seconds(1);
// Unacknowledged entries per follower; also what the raft loop reads from the WAL in one go.
constexpr uint64_t kInflightBytesMax = 16 << 20;
constexpr base::Duration kHousekeepingInterval = std::chrono::seconds(30);

std::string ClusterVersionOf(const std::string& version) {
  return version.substr(0, version.rfind('.')) + ".0";
}

}  // namespace

absl::StatusOr<std::unique_ptr<Member>> Member::Start(MemberOptions options,
                                                      peer::Transport& transport,
                                                      MemberObserver& observer) {
  std::unique_ptr<Member> member(new Member(std::move(options), transport, observer));
  RETURN_IF_ERROR(member->Init());
  return member;
}

Member::Member(MemberOptions options, peer::Transport& transport, MemberObserver& observer)
    : options_(std::move(options)), transport_(transport), observer_(observer) {}

Member::~Member() {
  const absl::Status stopped = Stop();
  if (!stopped.ok()) LOG_WARN("failed to stop cleanly", {"error", stopped});
}

base::Duration Member::request_timeout() const {
  return std::chrono::seconds(5) + 2 * options_.election_ticks * options_.tick;
}

absl::Status Member::Init() {
  const base::Clock& clock = *options_.clock;
  mvcc::BackendOptions backend_options;
  if (options_.backend_batch_interval > base::Duration{}) {
    backend_options.batch_interval = options_.backend_batch_interval;
  }
  if (options_.backend_batch_limit > 0)
    backend_options.batch_operations_max = options_.backend_batch_limit;
  backend_options.pending_bytes_max = options_.pending_bytes_max;
  backend_options.no_sync = options_.no_fsync;
  if (options_.quota_bytes > 0) {
    backend_options.map_reserve_bytes = std::max<uint64_t>(
        backend_options.map_reserve_bytes, static_cast<uint64_t>(options_.quota_bytes) / 10 * 11);
  }
  backend_options.on_lock_wait = [path = PathsOf(options_).db] {
    LOG_INFO("db file is flocked by another process, or taking too long", {"path", path});
  };
  backend_options.on_fatal = [this](const absl::Status& status) { Fatal(status); };
  backend_options.observer = &observer_;
  const base::Duration begun = clock.Monotonic();
  ASSIGN_OR_RETURN(Bootstrapped b, Bootstrap(options_, std::move(backend_options), transport_));
  paths_ = b.paths;
  id_ = b.member_id;
  cluster_id_ = b.cluster_id;
  backend_ = std::move(b.backend);
  log_ = std::move(b.log);
  for (const std::string& note : b.notes) LOG_WARN(note);
  LOG_INFO("opened backend db", {"path", paths_.db},
           {"took", base::DurationText(clock.Monotonic() - begun)});
  ids_ = std::make_unique<base::IdGenerator>(id_, clock.Wall());

  mvcc::StoreOptions store_options;
  if (!options_.threads) store_options.load_threads = 1;
  ASSIGN_OR_RETURN(state_, StateMachine::Open(options_, *backend_, std::move(b.membership),
                                              observer_, store_options));
  hub_ = std::make_unique<mvcc::WatchHub>(store(), mvcc::WatchHubOptions{});
  LOG_INFO("kvstore restored", {"current-rev", store().current_revision()});

  const uint64_t last = b.entries.empty() ? b.start_index : b.entries.back().index;
  const uint64_t applied =
      std::min(std::max(b.start_index, backend_->consistent_index()), b.hard_state.commit);
  apply_ = std::make_unique<ApplyLoop>(
      *state_, pending_, applied, options_.log_bytes_max,
      ApplyLoop::Callbacks{.batch_end = [this](uint64_t index) { OnBatchEnd(index); },
                           .fatal = [this](const absl::Status& status) { Fatal(status); }});

  storage_ = std::make_unique<MemberLogStorage>(*log_, b.hard_state, b.conf_state, b.start_index,
                                                b.start_term);
  storage_->memory().Append(std::move(b.entries));
  raft::Config config;
  config.id = id_;
  config.election_ticks = options_.election_ticks;
  config.applied = applied;
  config.max_inflight_bytes = kInflightBytesMax;
  config.check_quorum = true;
  config.pre_vote = options_.pre_vote;
  ASSIGN_OR_RETURN(auto node, raft::RawNode::Create(config, storage_.get(), options_.random));
  if (b.is_new) {
    std::vector<raft::BootstrapPeer> peers;
    for (const cluster::Member& member : b.bootstrap_members) {
      peers.push_back({.id = member.id, .context = cluster::EncodeMember(member)});
    }
    RETURN_IF_ERROR(node->Bootstrap(peers));
  }
  LOG_INFO(b.is_new ? "starting local member" : "restarting local member",
           {"local-member-id", base::IdToHex(id_)}, {"cluster-id", base::IdToHex(cluster_id_)},
           {"commit-index", b.hard_state.commit}, {"last-index", last});

  auto_compactor_ = std::make_unique<AutoCompactor>(
      options_.auto_compaction_mode, options_.auto_compaction_period,
      options_.auto_compaction_revisions, clock.Monotonic());
  consensus_ = std::make_unique<Consensus>(
      std::move(node), *storage_, *log_, *apply_, pending_, transport_, clock,
      ConsensusOptions{.id = id_,
                       .tick = options_.tick,
                       .election_ticks = options_.election_ticks,
                       .pre_vote = options_.pre_vote,
                       .request_timeout = request_timeout(),
                       .inbox_bytes_max = options_.proposal_queue_bytes_max,
                       .first_read_context = ids_->Next()},
      ConsensusCallbacks{
          .soft_state =
              [this](uint64_t leader, raft::Role role, uint64_t term) {
                if (role == raft::Role::kLeader) {
                  lessor().Promote(options_.tick * options_.election_ticks);
                  WakeHelper(&version_check_due_);
                } else {
                  lessor().Demote();
                }
                observer_.OnSoftState(leader, role, term);
              },
          .conf_change = [this](const raft::ConfChange& change) { OnConfChange(change); },
          .save_snapshot =
              [this](const raft::Snapshot& snapshot) {
                return snapshotter_->SaveReceived(snapshot);
              },
          .install_snapshot =
              [this](const raft::Snapshot& snapshot) { return InstallReceivedSnapshot(snapshot); },
          .fsync = [this](base::Duration took) { observer_.OnFsync(took); },
          .fatal = [this](const absl::Status& status) { Fatal(status); },
          .tick = [this] { Tick(); }});
  snapshotter_ = std::make_unique<Snapshotter>(
      Snapshotter::Parts{options_, paths_, *backend_, *log_, *storage_, state_->membership(),
                         *apply_, *consensus_},
      [this](uint64_t index) {
        observer_.OnSnapshotSaved(index);
        WakeHelper(&housekeeping_due_);
      });
  NoteOwnRole();
  transport_.Open({.member_id = id_, .cluster_id = cluster_id_}, *this);
  for (const cluster::Member& remote : b.remote_members)
    transport_.AddPeer(remote.id, remote.peer_urls);
  for (const auto& [id, remote] : membership()->members) {
    if (id != id_) transport_.AddPeer(id, remote.peer_urls);
  }
  if (options_.threads) {
    backend_->Start();
    apply_->Start();
    helper_ = std::thread([this] { HelperMain(); });
  }
  consensus_->Post([this] { consensus_->CampaignIfAlone(); });
  if (options_.threads) consensus_->Start();
  return absl::OkStatus();
}

absl::Status Member::Stop() {
  if (stopped_.exchange(true)) return absl::OkStatus();
  transport_.Close();
  if (consensus_ != nullptr) consensus_->Stop();
  for (LeaderMove& move : std::exchange(leader_moves_, {})) move.done(StoppedError());
  {
    const std::lock_guard lock(helper_mutex_);
    helper_stop_ = true;
  }
  helper_wake_.notify_all();
  if (helper_.joinable()) helper_.join();
  if (apply_ != nullptr) apply_->Stop();
  absl::Status status;
  if (backend_ != nullptr) status = backend_->Stop();
  if (log_ != nullptr) status.Update(log_->Close());
  return status;
}

void Member::RunOnce(bool db_stalls) {
  if (!fatal_.load()) consensus_->RunOnce();
  if (!fatal_.load()) apply_->Drain();
  if (!fatal_.load() && !db_stalls) backend_->RunOnce();
  if (!fatal_.load() && housekeeping_due_.exchange(false)) Housekeeping();
}

void Member::NoteOwnRole() {
  const auto view = membership();
  const cluster::Member* self = view->Find(id_);
  learner_.store(self != nullptr && self->is_learner, std::memory_order_relaxed);
}

std::string Member::storage_version() const {
  const auto stored = backend_->View()->Get(mvcc::Bucket::kMeta, "storageVersion");
  return stored.ok() ? stored->value_or("") : "";
}

bool Member::Wrap(RequestKind kind, std::string_view message, Proposal* proposal) {
  proposal->request_id = NextRequestId();
  std::string entry = EncodeRequest(kind, message, proposal->request_id, proposal->identity.user,
                                    proposal->identity.revision);
  if (entry.size() > options_.max_request_bytes) {
    base::LimitReached(base::Limit::kRequestBytes);
    proposal->Done({.status = RequestTooLargeError()});
    return false;
  }
  if (!ParsesInGo(*pb::InternalRaftRequest::descriptor(), entry)) {
    proposal->Done({.status = MalformedRequestError()});
    return false;
  }
  proposal->data = raft::Buffer::Own(std::move(entry));
  proposal->started = options_.clock->Monotonic();
  return true;
}

void Member::Propose(RequestKind kind, std::string_view message, ProposalPtr proposal) {
  if (Wrap(kind, message, proposal.get())) consensus_->Propose(std::move(proposal));
}

bool Member::ProposeQuietly(RequestKind kind, std::string_view message, ProposalPtr proposal) {
  return Wrap(kind, message, proposal.get()) && consensus_->ProposeQuietly(std::move(proposal));
}

void Member::Read(absl::AnyInvocable<void(const absl::Status&)> done) {
  // ReadNow() alone is enough for clients, but a learner may apply faster than the only voter.
  if (ReadNow() && membership()->members.size() == 1) return done(absl::OkStatus());
  consensus_->Read(std::move(done));
}

void Member::RaiseNoSpace(absl::AnyInvocable<void(const absl::Status&)> done) {
  if (alarms().HasNoSpace()) return done(absl::OkStatus());
  const mvcc::BackendSizes sizes = backend_->sizes();
  LOG_WARN("message exceeded backend quota; raising alarm", {"quota-size-bytes", quota_bytes()},
           {"db-size-bytes", sizes.file_bytes}, {"local-member-id", base::IdToHex(id_)});
  pb::AlarmRequest request;
  request.set_action(pb::AlarmRequest::ACTIVATE);
  request.set_memberid(id_);
  request.set_alarm(pb::NOSPACE);
  Propose(
      RequestKind::kAlarm, request.SerializeAsString(),
      std::make_unique<CallbackProposal>(
          [done = std::move(done)](const ApplyResult& result) mutable { done(result.status); }));
}

void Member::WhenReady(absl::AnyInvocable<void()> done) {
  {
    const std::lock_guard lock(ready_mutex_);
    if (!ready_.load()) {
      ready_waiters_.push_back(std::move(done));
      return;
    }
  }
  done();
}

void Member::MarkReady() {
  decltype(ready_waiters_) waiters;
  {
    const std::lock_guard lock(ready_mutex_);
    ready_.store(true);
    waiters.swap(ready_waiters_);
  }
  for (auto& done : waiters) done();
}

void Member::Tick() {
  const base::Duration now = options_.clock->Monotonic();
  Publish();
  if (published_.load() && !ready_.load() && !AwaitsPromotion()) MarkReady();
  CheckLeaderMove();
  snapshotter_->Tick();
  AutoCompact();  // followers take samples, so that a new leader has them
  // In a cluster of one, such a write is only replayed: it was admitted here before.
  if (state_->quota().TakeExceeded() && membership()->members.size() > 1)
    RaiseNoSpace([](const absl::Status&) {});  // if that fails, the next write tries again
  LiftNoSpaceIfDue(now);
  if (!is_leader()) return;
  PromoteReadyLearners();
  if (now - last_version_check_ >= kVersionCheckInterval) {
    last_version_check_ = now;
    SetClusterVersionIfDue();
    WakeHelper(&version_check_due_);
  }
  if (now - last_expiry_ >= kExpiryInterval) {
    last_expiry_ = now;
    ExpireLeases();
  }
}

void Member::Publish() {
  const base::Duration now = options_.clock->Monotonic();
  if (published_.load() || leader() == raft::kNoNode) return;
  if (publishing_ && now - publish_asked_ < request_timeout()) return;
  publishing_ = true;
  publish_asked_ = now;
  pb::ClusterMemberAttrSetRequest request;
  request.set_member_id(id_);
  request.mutable_member_attributes()->set_name(options_.name);
  for (const std::string& url : options_.client_urls)
    request.mutable_member_attributes()->add_client_urls(url);
  Propose(RequestKind::kClusterMemberAttrSet, request.SerializeAsString(),
          std::make_unique<CallbackProposal>([this](const ApplyResult& result) {
            if (result.status == TimeoutLeaderFailError())
              consensus_->Post([this] { publishing_ = false; });
            if (!result.status.ok() || published_.exchange(true)) return;
            LOG_INFO("published local member to cluster through raft",
                     {"local-member-id", base::IdToHex(id_)},
                     {"local-member-attributes",
                      fmt::format("{{Name:{} ClientURLs:[{}]}}", options_.name,
                                  fmt::join(options_.client_urls, " "))},
                     {"cluster-id", base::IdToHex(cluster_id_)},
                     {"publish-timeout", base::DurationText(request_timeout())});
            if (!AwaitsPromotion()) MarkReady();
            consensus_->Post([this] { SetClusterVersionIfDue(); });
          }));
}

void Member::SetClusterVersionIfDue() {
  if (!is_leader() || !published_.load()) return;
  const auto view = membership();
  // With other members the lowest version of all counts: NegotiateClusterVersion().
  if (view->members.size() != 1) return;
  const std::string wanted = ClusterVersionOf(options_.version);
  if (view->cluster_version == wanted) return;
  ProposeClusterVersion(wanted);
}

void Member::ProposeClusterVersion(const std::string& version) {
  const std::string now = membership()->cluster_version;
  if (now.empty()) {
    LOG_INFO("setting up initial cluster version using v3 API", {"cluster-version", version});
  } else {
    LOG_INFO("updating cluster version using v3 API", {"from", now}, {"to", version});
  }
  pb::ClusterVersionSetRequest request;
  request.set_ver(version);
  Propose(RequestKind::kClusterVersionSet, request.SerializeAsString(),
          std::make_unique<CallbackProposal>(nullptr));
}

void Member::WakeHelper(std::atomic<bool>* due) {
  due->store(true);
  // The helper is either asleep, or has not looked yet.
  { const std::lock_guard lock(helper_mutex_); }
  helper_wake_.notify_all();
}

// Helper thread. The leader sets the lowest minor of all members; one that cannot be asked leaves
// it unknown.
void Member::NegotiateClusterVersion() {
  const auto view = membership();
  if (!is_leader() || view->members.size() < 2) return;
  const auto own = cluster::ParseVersion(options_.version);
  CHECK(own.ok());
  std::optional<cluster::Version> lowest = *own;
  for (const auto& [id, member] : view->members) {
    if (id == id_) continue;
    const auto versions = AskVersions(transport_, member.peer_urls, kVersionTimeout);
    const auto parsed = versions.ok() ? cluster::ParseVersion(versions->server) : versions.status();
    if (!parsed.ok()) {
      LOG_WARN("failed to reach the peer URL", {"remote-member-id", base::IdToHex(id)},
               {"error", parsed.status()});
      lowest.reset();
      break;
    }
    lowest = std::min(*lowest, *parsed);
  }
  const auto text = [](const cluster::Version& v) {
    return fmt::format("{}.{}.0", v.major, v.minor);
  };
  if (view->cluster_version.empty())
    return ProposeClusterVersion(lowest ? text(*lowest) : cluster::kUndecidedClusterVersion);
  const auto present = cluster::ParseVersion(view->cluster_version);
  if (!lowest || !present.ok() || lowest->major != present->major ||
      lowest->minor <= present->minor) {
    return;
  }
  ProposeClusterVersion(text(*lowest));
}

void Member::ExpireLeases() {
  // A leader that stood still finds all leases expired, though they may live on with its successor.
  const auto propose = [this](RequestKind kind, const google::protobuf::MessageLite& request) {
    auto proposal = std::make_unique<CallbackProposal>(nullptr);
    proposal->as_leader = true;
    proposal->identity = auth().RootIdentity();
    Propose(kind, request.SerializeAsString(), std::move(proposal));
  };
  for (const int64_t id : lessor().TakeExpired(kExpiredPerRound)) {
    pb::LeaseRevokeRequest request;
    request.set_id(id);
    propose(RequestKind::kLeaseRevoke, request);
  }
  const auto due = lessor().TakeCheckpoints(kCheckpointsPerRound);
  if (due.empty()) return;
  pb::LeaseCheckpointRequest request;
  for (const auto& item : due) {
    pb::LeaseCheckpoint* checkpoint = request.add_checkpoints();
    checkpoint->set_id(item.id);
    checkpoint->set_remaining_ttl(item.remaining_ttl_seconds);
  }
  propose(RequestKind::kLeaseCheckpoint, request);
}

void Member::AutoCompact() {
  const auto revision =
      auto_compactor_->Due(options_.clock->Monotonic(), store().current_revision(), is_leader());
  if (!revision) return;
  LOG_INFO("starting auto compaction", {"revision", *revision});
  pb::CompactionRequest request;
  request.set_revision(*revision);
  Propose(RequestKind::kCompaction, request.SerializeAsString(),
          std::make_unique<CallbackProposal>([revision = *revision](const ApplyResult& result) {
            if (result.status.ok() || absl::IsOutOfRange(result.status)) {
              LOG_INFO("completed auto compaction", {"revision", revision});
            } else {
              LOG_WARN("failed auto compaction", {"revision", revision}, {"error", result.status});
            }
          }));
}

void Member::LiftNoSpaceIfDue(base::Duration now) {
  if (!options_.auto_disarm_no_space || now - last_lift_check_ < kLiftCheckInterval) return;
  last_lift_check_ = now;
  const std::vector<Alarm> raised = alarms().List(pb::NOSPACE);
  const auto is_own = [this](const Alarm& alarm) { return alarm.member_id == id_; };
  if (std::none_of(raised.begin(), raised.end(), is_own)) return;
  // Room for the largest request, so that the alarm does not flap.
  if (!HasRoom(options_.max_request_bytes)) return;
  pb::AlarmRequest request;
  request.set_action(pb::AlarmRequest::DEACTIVATE);
  request.set_memberid(id_);
  request.set_alarm(pb::NOSPACE);
  LOG_INFO("there is room again; lifting the NOSPACE alarm",
           {"local-member-id", base::IdToHex(id_)});
  Propose(RequestKind::kAlarm, request.SerializeAsString(),
          std::make_unique<CallbackProposal>(nullptr));
}

void Member::OnBatchEnd(uint64_t applied_index) {
  observer_.OnBatchEnd();
  hub_->WakeGroups();
  snapshotter_->OnApplied(applied_index);
}

void Member::HelperMain() {
  while (true) {
    housekeeping_due_.store(false);
    Housekeeping();
    if (version_check_due_.exchange(false)) NegotiateClusterVersion();
    std::unique_lock lock(helper_mutex_);
    helper_wake_.wait_for(lock, kHousekeepingInterval, [this] {
      return helper_stop_ || version_check_due_.load() || housekeeping_due_.load();
    });
    if (helper_stop_) return;
  }
}

void Member::Housekeeping() {
  if (const absl::Status status = log_->PreallocateNext(); !status.ok()) {
    LOG_WARN("failed to preallocate the next log segment", {"error", status});
  }
  const auto purged = log_->Purge(options_.max_wals);
  if (!purged.ok()) LOG_WARN("failed to purge log segments", {"error", purged.status()});
  const auto snaps = wal::PurgeSnapFiles(*options_.files, paths_.snap_dir, options_.max_snapshots);
  if (!snaps.ok()) LOG_WARN("failed to purge snapshot files", {"error", snaps.status()});
  // Received, but overtaken by the log.
  const auto databases =
      wal::RemoveSnapDbsBelow(*options_.files, paths_.snap_dir, snapshotter_->index());
  if (!databases.ok())
    LOG_WARN("failed to remove received databases", {"error", databases.status()});
  for (const auto* names : {&purged, &snaps, &databases}) {
    if (!names->ok()) continue;
    for (const std::string& name : **names) LOG_INFO("purged", {"path", name});
  }
}

// --- what the transport asks and tells ---

void Member::OnMessage(raft::Message message) { consensus_->Step(std::move(message)); }

bool Member::IsRemoved(raft::NodeId id) const { return membership()->removed.contains(id); }

void Member::OnUnreachable(raft::NodeId id) {
  consensus_->Post([this, id] { consensus_->node().ReportUnreachable(id); });
}

void Member::OnSnapshotSent(raft::NodeId id, bool ok) {
  consensus_->Post([this, id, ok] { consensus_->node().ReportSnapshot(id, ok); });
}

void Member::OnSelfRemoved() {
  if (removed_.exchange(true)) return;
  LOG_WARN("server error", {"error", "the member has been permanently removed from the cluster"});
  LOG_WARN("data-dir used by this member must be removed");
  consensus_->OnSelfRemoved();
  observer_.OnRemoved();
}

absl::StatusOr<peer::OutgoingSnapshot> Member::OpenSnapshot() {
  return snapshotter_->OpenOutgoing();
}

absl::StatusOr<std::unique_ptr<peer::SnapshotSink>> Member::ReceiveSnapshot(raft::Index index) {
  return snapshotter_->OpenIncoming(index);
}

absl::Status Member::InstallReceivedSnapshot(const raft::Snapshot& snapshot) {
  const uint64_t index = snapshot.metadata.index;
  LOG_INFO("applying snapshot", {"current-snapshot-index", snapshotter_->index()},
           {"current-applied-index", apply_->applied_index()},
           {"incoming-leader-snapshot-index", index});
  const auto before = membership();
  RETURN_IF_ERROR(
      state_->InstallSnapshot(base::JoinPath(paths_.snap_dir, wal::SnapDbFileName(index)), index));
  const auto after = membership();
  for (const auto& [id, member] : before->members) {
    if (after->Find(id) == nullptr) transport_.RemovePeer(id);
  }
  for (const auto& [id, member] : after->members) {
    if (id != id_) transport_.AddPeer(id, member.peer_urls);
  }
  NoteOwnRole();
  snapshotter_->OnInstalled(index);
  LOG_INFO("applied snapshot", {"current-applied-index", index},
           {"current-rev", store().current_revision()});
  return absl::OkStatus();
}

void Member::OnConfChange(const raft::ConfChange& change) {
  const uint64_t id = change.node_id;
  const auto view = membership();
  if (id == id_) NoteOwnRole();
  if (change.type == raft::ConfChangeType::kRemoveNode) {
    if (id == id_) return OnSelfRemoved();
    transport_.RemovePeer(id);
  } else if (const cluster::Member* member = view->Find(id); member != nullptr && id != id_) {
    transport_.AddPeer(id, member->peer_urls);
  }
}

void Member::Fatal(const absl::Status& status) {
  if (fatal_.exchange(true)) return;
  observer_.OnFatal(status);
}

}  // namespace member
