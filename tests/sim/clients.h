// The clients of a cluster: writes, linearizable reads, lease calls and watches through any voter,
// each checked against the oracle.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "member/proposal.h"
#include "sim/cluster.h"
#include "sim/model.h"

namespace sim {

class Clients {
 public:
  explicit Clients(Cluster& cluster)
      : cluster_(cluster), world_(cluster.world()), oracle_(cluster.oracle()) {}

  // Makes a few calls through one member, if there is one to take them.
  void MakeCalls();
  // Each machine has a client that holds a lock through it. It renews a short lease that others
  // leave alone, and gives up if the last renewal has not succeeded by now.
  void HoldLocks();
  void PollWatches();
  void Write(Machine& via, const Op& op);
  void Read(Machine& via);

  // Whether `machine` would accept a client's connection and its writes.
  static bool Serves(const Machine& machine);
  static bool IsShortLease(int64_t ttl_seconds);

  bool short_leases = true;
  bool auth_changes = false;
  bool compactions = true;
  // The cluster is healthy: any call that fails is a violation.
  bool must_succeed = false;
  // So is a write or a read that takes longer.
  Duration latency_max = kNever;

 private:
  struct Call {
    Machine* via = nullptr;
    uint64_t run = 0;
    Duration begun{};
    bool must_succeed = false;
    bool has_timeout = true;  // a physical compaction has none
  };

  struct Lock {
    int64_t lease = 0;
    bool renewing = false;
    std::atomic<bool> given_up{false};
  };

  Op DrawOp();
  std::string DrawKey();
  int64_t DrawLease();
  Call Begin(Machine& via);
  // The process that made the call, if it is still there to pass a response on.
  Process* End(const Call& call, const absl::Status& status);
  void CheckInTime(const Call& call, Process& process);
  void CheckFailure(const Call& call, const absl::Status& status);
  void OnWriteResult(const Call& call, uint64_t number, const member::ApplyResult& result);
  void CancelLater(const Call& call, uint64_t number, std::shared_ptr<std::atomic<bool>> cancelled);
  void Renew(Machine& via, int64_t lease, const std::shared_ptr<Lock>& lock = nullptr);
  void TimeToLive(Machine& via, int64_t lease);
  bool alone() const { return cluster_.machines().size() == 1; }

  Cluster& cluster_;
  World& world_;
  Oracle& oracle_;
  uint64_t values_ = 0;
  int64_t next_lease_ = 1;
  int64_t next_lock_lease_ = -1;                   // DrawLease prefers the highest ids
  std::map<size_t, std::shared_ptr<Lock>> locks_;  // by machine
};

}  // namespace sim
