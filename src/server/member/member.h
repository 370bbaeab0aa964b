// One member of a cluster: the raft log, the state machine behind it and the store. This class
// only connects the parts (docs/internals/member.md) and is what the API sees of them.
//
//   Start() ──▶ WhenReady ──▶ Propose / Read ... ──▶ Stop()
//
// Thread-safe unless said. Callbacks run on any thread, perhaps the caller's, and must not block.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "lease/lessor.h"
#include "member/apply/state_machine.h"
#include "member/bootstrap.h"
#include "member/db_trust.h"
#include "member/lease_service.h"
#include "member/observer.h"
#include "member/options.h"
#include "member/peer_client.h"
#include "member/peer_service.h"
#include "member/proposal.h"
#include "member/request.h"
#include "member/status.h"
#include "member/waiters.h"
#include "mvcc/store.h"
#include "mvcc/watch_hub.h"
#include "peer/transport.h"
#include "raft/raw_node.h"

namespace member {

class ApplyLoop;
class Controllers;
class Housekeeper;
class LostLogGuard;
class LogWriter;
class MemberLogStorage;
class PeerSet;
class RaftLoop;
class Snapshotter;

class Member final : private peer::Host {
 public:
  // Opens or creates the data directory and starts the loops. `observer` and `transport` outlive
  // the member.
  static absl::StatusOr<std::unique_ptr<Member>> Start(MemberOptions options,
                                                       peer::Transport& transport,
                                                       MemberObserver& observer);
  ~Member();
  Member(const Member&) = delete;
  Member& operator=(const Member&) = delete;

  // Commits everything acknowledged, and ends the calls that still wait. Idempotent.
  absl::Status Stop();

  // Calls `done` once the member has published itself through the log, and so has applied all that
  // was committed before its start.
  void WhenReady(absl::AnyInvocable<void()> done);
  bool ready() const;
  // `sink` outlives Stop().
  void set_response_sink(ResponseSink& sink);

  // --- writes ---
  // `proposal` gets the result of `message`, or why it was refused or has none.
  void Propose(RequestKind kind, std::string_view message, ProposalPtr proposal);
  // The same for a caller whose thread can wait for the disk, which spares a lone write two
  // wake-ups. See base::Executor::PostQuietly and RunIfIdle.
  [[nodiscard]] bool ProposeQuietly(RequestKind kind, std::string_view message,
                                    ProposalPtr proposal);
  [[nodiscard]] bool RunIfIdle() override;
  [[nodiscard]] bool RunAndSyncIfIdle(absl::FunctionRef<void()> before_sync) override;
  uint64_t NextRequestId();
  // Whether a request of this cost has room under the quota. One without cost always has.
  bool HasRoom(uint64_t cost) const { return state_->quota().HasRoom(cost); }
  // Raises this member's NOSPACE alarm through the log, unless it is up; `done` when it is applied.
  void RaiseNoSpace(StatusCallback done);

  // --- reads ---
  // Whether applied state may be read at once as a linearizable read.
  bool ReadNow() const { return status_.read_now.load(std::memory_order_acquire); }
  // Calls `done` once this member has applied all that any member had applied before the call.
  void Read(StatusCallback done);
  // As ProposeQuietly.
  [[nodiscard]] bool ReadQuietly(StatusCallback done);

  // --- membership and leadership ---
  // Changes are checked as etcd checks them; `proposal` gets the outcome once it is applied.
  // `learner` adds a member without a vote. AddMember returns the new member's id at once.
  uint64_t AddMember(std::vector<std::string> peer_urls, bool learner, ProposalPtr proposal);
  void RemoveMember(uint64_t id, ProposalPtr proposal);
  void UpdateMember(uint64_t id, std::vector<std::string> peer_urls, ProposalPtr proposal);
  // A learner becomes a voter, if it has caught up. NotLeader unless this member leads.
  void PromoteMember(uint64_t id, ProposalPtr proposal);
  // Hands the leadership to `id`, a voter; NotLeader unless this member leads. `done` is called
  // once that has happened, or has not within an election timeout.
  void MoveLeader(uint64_t id, StatusCallback done);
  // Before an orderly end: hands leadership, if this member has it, to the fittest voter that it
  // reaches. Blocks, at most for the request timeout.
  void HandOverLeadership();

  // Takes a raft snapshot if anything is new, and proposes an entry without effect for the next.
  void AdvanceSnapshot();

  // --- parts ---
  wal::Log& wal() { return *log_; }  // only for the calls that any thread may make
  mvcc::Store& store() { return state_->store(); }
  mvcc::Backend& backend() { return *backend_; }
  mvcc::WatchHub& watch_hub() { return *hub_; }
  lease::Lessor& lessor() { return state_->lessor(); }
  const auth::Store& auth() const { return state_->auth(); }
  const Alarms& alarms() const { return state_->alarms(); }
  cluster::Membership::ViewPtr membership() const { return state_->membership().view(); }
  DbTrust& trust() { return trust_; }
  LeaseService& leases() { return *leases_; }
  PeerClient& peer_client() { return peer_client_; }
  PeerService& peer_service() { return *peer_service_; }

  // --- status ---
  uint64_t id() const { return id_; }
  uint64_t cluster_id() const { return cluster_id_; }
  const MemberOptions& options() const { return options_; }
  base::Duration request_timeout() const { return options_.request_timeout(); }
  const MemberStatus& status() const { return status_; }
  uint64_t leader() const { return status_.leader; }
  uint64_t term() const { return status_.term; }
  bool is_leader() const { return status_.is_leader; }
  bool is_learner() const { return status_.is_learner; }
  uint64_t committed_index() const { return status_.committed_index; }
  uint64_t applied_index() const { return status_.applied_index; }
  uint64_t wal_bytes() const { return status_.wal_bytes; }
  size_t pending_proposals() const { return waiters_.proposals(); }
  // Negative when there is no quota.
  int64_t quota_bytes() const { return state_->quota().bytes(); }
  // Empty while unknown.
  std::string storage_version() const { return peer_service_->storage_version(); }
  std::vector<peer::PeerFacts> peers() const { return transport_.Peers(); }

 private:
  Member(MemberOptions options, peer::Transport& transport, MemberObserver& observer);
  absl::Status Open();
  mvcc::BackendOptions DbOptions();
  absl::StatusOr<std::unique_ptr<raft::RawNode>> OpenRaft(Bootstrapped& found);
  void ConnectLoops(std::unique_ptr<raft::RawNode> node);
  void ConnectServices();
  bool NeedsReadIndex() const;
  void OnMembershipChange();
  void Fatal(const absl::Status& error);

  // peer::Host
  void OnMessage(raft::Message message) override;
  bool OnMessageQuietly(raft::Message message) override;
  void WakeRaft() override;
  bool IsRemoved(raft::NodeId id) const override;
  void OnUnreachable(raft::NodeId id) override;
  void OnPeerDown(raft::NodeId id) override;
  void OnSnapshotSent(raft::NodeId id, bool ok) override;
  void OnSelfRemoved() override;
  absl::StatusOr<peer::OutgoingSnapshot> OpenSnapshot() override;
  absl::StatusOr<std::unique_ptr<peer::SnapshotSink>> ReceiveSnapshot(raft::Index index) override;

  const MemberOptions options_;
  const DataPaths paths_;
  peer::Transport& transport_;
  MemberObserver& observer_;
  const std::unique_ptr<Runtime> own_runtime_;  // unless the options bring one
  Runtime& runtime_;
  uint64_t id_ = 0;
  uint64_t cluster_id_ = 0;
  MemberStatus status_;
  DbTrust trust_{options_};
  std::atomic<bool> removed_{false};
  std::atomic<bool> stopped_{false};
  Waiters waiters_{status_.applied_index};
  PeerClient peer_client_;

  std::unique_ptr<mvcc::Backend> backend_;
  std::unique_ptr<wal::Log> log_;
  std::unique_ptr<RaftInbox> inbox_;
  std::unique_ptr<StateMachine> state_;
  std::unique_ptr<LostLogGuard> lost_log_guard_;
  std::unique_ptr<mvcc::WatchHub> hub_;
  std::unique_ptr<MemberLogStorage> storage_;
  std::unique_ptr<LogWriter> writer_;
  std::unique_ptr<Housekeeper> housekeeper_;
  std::unique_ptr<Snapshotter> snapshotter_;
  std::unique_ptr<ApplyLoop> apply_;
  std::unique_ptr<RaftLoop> raft_;
  std::unique_ptr<PeerSet> peer_set_;
  std::unique_ptr<Controllers> controllers_;
  std::unique_ptr<LeaseService> leases_;
  std::unique_ptr<PeerService> peer_service_;
};

}  // namespace member
