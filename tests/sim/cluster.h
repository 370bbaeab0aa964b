// The machines of one seed, what connects them, and the oracle that they are checked against.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "cluster/membership.h"
#include "member/options.h"
#include "sim/machine.h"
#include "sim/network.h"
#include "sim/oracle.h"
#include "sim/rules.h"
#include "sim/sim_files.h"
#include "sim/world.h"

namespace sim {

class Cluster {
 public:
  // Draws the members' options. The founders start when the world runs.
  Cluster(World& world, size_t founders, Breakage breakage);
  ~Cluster();

  // Turns autopilot on for most machines, present and future.
  void DrawAutopilots();
  // A machine for a member that is about to be added.
  Machine& AddMachine();
  void Add(std::unique_ptr<Machine> machine);
  // What all members are started with.
  member::MemberOptions& options() { return options_; }
  member::MemberOptions OptionsFor(const Machine& machine) const;

  // Null if there is none.
  Machine* Find(raft::NodeId id) const;
  Machine* Find(const std::string& url) const;
  Machine* Leader() const;
  Machine& Any() { return *machines_[world_.Below(machines_.size())]; }

  // The membership at the highest index that any member has applied.
  void OnApplied(member::Member& member, raft::Index index);
  const cluster::Membership::View& members() const { return *members_; }
  bool IsMember(const Machine& machine) const;
  void OnRemovalRequested(raft::NodeId id) { removals_.insert(id); }
  bool MayBeRemoved(raft::NodeId id) const { return removals_.contains(id); }

  // A received db is durable, and its message is on its way to the raft loop. May be empty.
  std::function<void(Machine& receiver)> on_snapshot_received;

  // Kept outside of the store, where the clients would use and revoke them.
  std::set<int64_t> promotion_leases;
  bool HasPromotionLease(raft::NodeId id) const {
    return promotion_leases.contains(replace::PromotionLeaseOf(id));
  }

  Rules& rules() { return rules_; }
  World& world() { return world_; }
  Oracle& oracle() { return oracle_; }
  Network& network() { return network_; }
  Breakage breakage() const { return breakage_; }
  size_t founders() const { return founders_; }
  const std::vector<std::unique_ptr<Machine>>& machines() const { return machines_; }

 private:
  World& world_;
  const size_t founders_;
  const Breakage breakage_;
  member::MemberOptions options_;
  Oracle oracle_;
  Network network_;
  Rules rules_{*this, world_};
  bool draws_autopilots_ = false;
  raft::Index members_index_ = 0;
  cluster::Membership::ViewPtr members_ = std::make_shared<cluster::Membership::View>();
  std::set<raft::NodeId> removals_;
  std::vector<std::unique_ptr<Machine>> machines_;
};

}  // namespace sim
