// The pods' clients and keeper, and what must hold for them. It judges by what members hold and
// serve, and knows nothing of src/server/autopilot/pods.
//
//   P1  There is one cluster with one history.
//   P2  No acknowledged write is lost, except beyond the last backup, or with all voters that had
//   it. P3  Nothing is served with auth off by a pod that has a password. P4  The cluster becomes
//   whole.
#pragma once

#include <array>
#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "cluster/membership.h"
#include "sim/pods/release.h"
#include "sim/world.h"

namespace sim {

class PodChecker {
 public:
  PodChecker(World& world, Outside& outside) : world_(world), outside_(outside) {}

  // --- the pods ---
  // Before its member opens with --force-new-cluster.
  void OnGoingOnAlone(PodMachine& pod);
  void OnOpened(PodMachine& pod);
  // After each batch of its member.
  void OnRun(PodMachine& pod);
  void OnServing(PodMachine& pod);
  void OnVolumeLost(const PodMachine& pod);

  // --- a person ---
  void OnSurvivorNamed(int ordinal) { named_survivors_.insert(ordinal); }
  // The namespace was deleted, or the record, in order to start an empty cluster.
  void AllowEmptyStart() { may_start_empty_ = true; }

  // --- clients; these do nothing unless `pod` serves ---
  void Write(PodMachine& pod);
  void Read(PodMachine& pod);
  void BackUp(PodMachine& pod);
  // How many writes and reads have succeeded through it.
  uint64_t writes_through(const PodMachine& pod) const;
  uint64_t reads_through(const PodMachine& pod) const;

  // Empty if exactly the pods within the replicas are members, vote and serve.
  std::string Unsettled() const;
  // Whether the cluster must become whole by itself, if no fault comes.
  bool NeedsNoPerson() const;

 private:
  using Writes = std::vector<uint64_t>;  // by number
  struct OfPod {
    // The member that was last opened on its volume.
    uint64_t cluster_id = 0;
    uint64_t member_id = 0;
    cluster::Membership::ViewPtr view;
    std::set<uint64_t> due;  // acknowledged before that
    int64_t compared_revision = 0;
    uint64_t writes = 0;
    uint64_t reads = 0;
  };

  OfPod& Of(const PodMachine& pod);
  bool HoldsVoter(const OfPod& pod) const;
  void OnNewCluster(PodMachine& pod);
  Writes HistoryOf(PodMachine& pod);
  // `pod` serves now, and must have those of `due` that were not lost in an allowed way.
  void CheckServed(PodMachine& pod, const std::set<uint64_t>& due);

  World& world_;
  Outside& outside_;
  std::array<OfPod, kPods> pods_;
  std::set<uint64_t> clusters_;  // all that were ever opened
  std::set<int> named_survivors_;
  bool may_start_empty_ = true;
  uint64_t writes_made_ = 0;

  // The present cluster.
  uint64_t cluster_id_ = 0;
  bool has_served_ = false;
  Writes history_;
  std::set<uint64_t> acknowledged_;
  std::set<uint64_t> ever_voted_;
  std::set<uint64_t> removed_;
};

}  // namespace sim
