// One run of a member on a machine, from its start to its end. The member is the production one;
// this class is its runtime's scheduler, its transport and its observer.
#pragma once

#include <array>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "member/member.h"
#include "member/runtime_for_test.h"
#include "peer/transport.h"
#include "sim/autopilot.h"
#include "sim/sim_files.h"
#include "sim/start_check.h"
#include "sim/streams.h"
#include "sim/watch.h"
#include "sim/world.h"

namespace sim {

class Cluster;
class Machine;

// What would be the threads of a server.
enum class Lane : uint8_t { kRaft, kWal, kApply, kBackend, kHousekeeping, kRetries };

class Process final : public member::MemberObserver, public peer::Transport {
 public:
  Process(Cluster& cluster, Machine& machine);
  ~Process() override;
  Process(const Process&) = delete;
  Process& operator=(const Process&) = delete;

  // With autopilot, Run() until that has prepared.
  void Prepare(member::MemberOptions options);
  member::MemberOptions& options() { return options_; }  // of that start
  absl::Status Start();
  // An orderly end.
  absl::Status Stop();
  // From now on nothing reaches the disk, the network or a client.
  void Kill();

  // When a lane has work, and its next batch.
  Duration Due();
  void Run();
  // What the API or the reader of a stream does after a quiet post.
  void RunInline(bool may_sync = true);

  void StartDefragmentation();

  // The lane does nothing for a while.
  void Stall(Lane lane, Duration duration);
  // Nothing runs for a while, though its connections take what comes.
  void Pause(Duration duration);
  void Resume();

  member::Member& member() { return *member_; }
  peer::Host& host() { return *host_; }
  Watch& watch() { return *watch_; }
  Streams& streams() { return streams_; }
  Autopilot* autopilot() { return autopilot_.get(); }  // null if it is off
  // Whether autopilot lets it serve clients.
  bool serves() const { return autopilot_ == nullptr || autopilot_->serving(); }
  bool alive() const { return member_ != nullptr && !killed_ && fatal_.ok(); }
  bool started() const { return member_ != nullptr; }
  bool killed() const { return killed_; }
  bool paused() const { return world_.now() < paused_until_; }
  // When its last pause ended, or will.
  Duration paused_until() const { return paused_until_; }
  // A write of its WAL waits for the disk, further up the stack.
  bool in_sync() { return runtime_.wal().running(); }
  bool removed() const { return removed_; }
  // Why the member said that the process must end.
  const absl::Status& fatal() const { return fatal_; }
  // How often its leader or role has changed.
  uint64_t role_changes() const { return role_changes_; }
  bool InCommit() const { return files_.InCommit(); }
  // It has applied entries that its WAL has not synced.
  bool IsAheadOfWal() const { return member_->applied_index() > SyncedIndex(); }
  // A defragmentation has begun its copy.
  bool InDefragmentation();

  // --- for the network ---
  // Like the real transport, it responds to a sender that it was not told of.
  void OnHeardFrom(raft::NodeId id) { peers_.insert(id); }
  void OnForwarded(const raft::Message& proposal);
  // The dbs that are being sent, by receiver.
  std::map<raft::NodeId, std::unique_ptr<peer::SnapshotSource>> outgoing_snapshots;
  // Its clients' calls that have no response yet.
  int open_calls = 0;

  // MemberObserver
  void OnFatal(const absl::Status& status) override { fatal_ = status; }
  void OnRemoved() override { removed_ = true; }
  void OnSoftState(uint64_t leader, raft::Role role, uint64_t term) override;
  void OnEarlyElection(member::LeaderFailure failure) override;
  void OnFsync(Duration) override;
  void OnSyncPaced() override { world_.Note(Count::kPacedSyncs); }
  void OnCommit(const Commit&) override;
  void OnCommitted(std::span<const raft::Entry> entries) override;
  void OnSnapshotSaved(uint64_t) override { world_.Note(Count::kSnapshotsSaved); }
  void OnSnapshotInstall(bool running) override;
  void OnCompactionFinished(int64_t, Duration) override { world_.Note(Count::kCompactions); }
  void OnDefragment(Duration, const absl::Status& status) override;

  // Transport
  void Open(const peer::Identity&, peer::Host& opened) override { host_ = &opened; }
  void Send(std::vector<raft::Message> messages) override;
  void AddPeer(raft::NodeId id, const std::vector<std::string>&) override { peers_.insert(id); }
  void RemovePeer(raft::NodeId id) override { peers_.erase(id); }
  std::optional<Duration> ActiveSince(raft::NodeId id) const override;
  std::vector<peer::PeerFacts> Peers() const override;
  void StartCall(peer::Call call) override;
  absl::StatusOr<peer::Answer> Ask(const std::string& url, const peer::Question& question,
                                   Duration timeout) override;

 private:
  struct Schedule {
    Duration run_at = kNever;
    Duration latency{};  // of its next wake-up
    Duration stalled_until{};
  };

  Schedule& schedule(Lane lane) { return lanes_[static_cast<size_t>(lane)]; }
  member::ManualExecutor& executor(Lane lane);
  Duration DueOf(Lane lane);
  void MarkStalledLanesBusy();
  void CheckOutgoing(const raft::Message& message);
  void WaitForWalSync();
  raft::Index SyncedIndex() const;

  Cluster& cluster_;
  World& world_;
  Machine& machine_;
  SimFiles files_;
  member::ManualRuntime runtime_;
  std::array<Schedule, 6> lanes_;
  std::optional<Lane> next_lane_;  // empty: autopilot is next
  Duration backend_due_{};         // by the world's time
  Duration paused_until_{};
  std::set<raft::NodeId> peers_;
  mutable Streams streams_{cluster_, machine_};
  std::map<uint64_t, Duration> forwarded_at_;  // when a request last came from another member
  peer::Host* host_ = nullptr;
  absl::Status fatal_;
  bool killed_ = false;
  bool removed_ = false;
  uint64_t role_changes_ = 0;
  raft::Index wal_synced_ = 0;  // where the WAL ended at its last sync, whatever raft believes
  uint64_t wal_syncs_ = 0;
  bool commit_held_ = false;  // at the end of the backend's last turn
  member::MemberOptions options_;
  std::unique_ptr<Autopilot> autopilot_;
  std::unique_ptr<member::Member> member_;
  std::unique_ptr<Watch> watch_;
  std::unique_ptr<StartCheck> start_check_;
};

}  // namespace sim
