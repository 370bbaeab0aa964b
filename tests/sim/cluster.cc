#include "sim/cluster.h"

#include <algorithm>
#include <utility>

namespace sim {
namespace {

// Sizes at which a member does often what it does rarely otherwise.
member::MemberOptions DrawOptions(World& world) {
  member::MemberOptions options;
  options.data_dir = kDataDir;
  options.pre_vote = !world.OneIn(8);
  options.initial_election_tick_advance = !world.OneIn(4);
  options.max_learners = 1 + world.Below(2);
  options.snapshot_count = 5 + world.Below(50);
  options.snapshot_catchup_entries = 1 + world.Below(20);
  if (world.OneIn(4)) options.log_bytes_max = 4096 * (1 + world.Below(8));
  options.wal_segment_bytes = 4096 * (1 + world.Below(6));
  options.max_wals = 1 + world.Below(4);
  options.max_snapshots = 2;
  options.backend_batch_interval = world.Between(milliseconds(5), milliseconds(400));
  if (world.OneIn(4)) options.backend_batch_limit = 1 + world.Below(5);
  options.compaction_batch_limit = 1 + world.Below(world.OneIn(2) ? 12 : 1000);
  if (world.OneIn(2)) options.compaction_slice = Duration{};
  options.checks_db_at_start = world.OneIn(4);
  options.lease_checkpoints = world.OneIn(3);
  options.lease_checkpoint_interval = seconds(3);
  if (world.OneIn(4)) options.backend_batch_interval = Duration{};  // paced
  if (world.OneIn(2)) options.audit_bytes_max = 0;
  if (world.OneIn(2)) options.index_step_bytes = 1 + world.Below(500);
  return options;
}

}  // namespace

Cluster::Cluster(World& world, size_t founders, Breakage breakage)
    : world_(world),
      founders_(founders),
      breakage_(breakage),
      options_(DrawOptions(world)),
      oracle_(world),
      network_(*this, world) {
  // Not for a lone member, whose order of requests is checked.
  if (founders > 1 && world.OneIn(3)) options_.bulk_write_bytes = 30 + world.Below(70);
  for (size_t i = 0; i < founders; ++i) AddMachine();
}

// A process looks at the other machines until it is killed.
Cluster::~Cluster() {
  for (const auto& machine : machines_) machine->Shutdown();
}

void Cluster::DrawAutopilots() {
  draws_autopilots_ = true;
  oracle_.on_entry = [this](const raft::Entry& entry) { rules_.OnEntry(entry); };
  for (const auto& machine : machines_) machine->has_autopilot = !world_.OneIn(4);
}

Machine& Cluster::AddMachine() {
  const size_t number = machines_.size();
  Add(std::make_unique<Machine>(*this, number, /*joins=*/number >= founders_));
  machines_.back()->has_autopilot = draws_autopilots_ && !world_.OneIn(4);
  return *machines_.back();
}

void Cluster::Add(std::unique_ptr<Machine> machine) {
  world_.Add(*machine);
  machines_.push_back(std::move(machine));
}

member::MemberOptions Cluster::OptionsFor(const Machine& machine) const {
  member::MemberOptions options = options_;
  options.name = machine.name();
  options.peer_urls = {machine.url()};
  options.client_urls = {machine.client_url()};
  options.join_existing = machine.joins() || machine.rejoins;
  options.quota_bytes = machine.quota_bytes;
  options.force_new_cluster = machine.forces_new_cluster;
  for (const auto& other : machines_) {
    if (other.get() == &machine || (options.join_existing ? IsMember(*other) : !other->joins()))
      options.initial_cluster[other->name()] = {other->url()};
  }
  return options;
}

Machine* Cluster::Find(raft::NodeId id) const {
  for (const auto& machine : machines_) {
    if (machine->id() == id) return machine.get();
  }
  return nullptr;
}

Machine* Cluster::Find(const std::string& url) const {
  for (const auto& machine : machines_) {
    if (machine->url() == url) return machine.get();
  }
  return nullptr;
}

Machine* Cluster::Leader() const {
  for (const auto& machine : machines_) {
    Process* const process = machine->process();
    if (process != nullptr && !machine->counts_as_failed() && process->member().is_leader() &&
        process->member().term() == oracle_.term()) {
      return machine.get();
    }
  }
  return nullptr;
}

void Cluster::OnApplied(member::Member& member, raft::Index index) {
  if (index <= members_index_) return;
  const bool founded = members_index_ >= founders_;
  members_index_ = index;
  const cluster::Membership::ViewPtr before = std::exchange(members_, member.membership());
  if (!founded || before == members_) return;

  for (const auto& [id, now] : members_->members) {
    const cluster::Member* const was = before->Find(id);
    if (was == nullptr) world_.Note(Count::kMembersAdded);
    if (was != nullptr && was->is_learner && !now.is_learner) world_.Note(Count::kMembersPromoted);
  }
  world_.Note(Count::kMembersRemoved, members_->removed.size() - before->removed.size());
}

bool Cluster::IsMember(const Machine& machine) const {
  if (!machine.joins() && members_index_ < founders_) return true;
  return std::any_of(members_->members.begin(), members_->members.end(), [&](const auto& entry) {
    return entry.second.peer_urls.front() == machine.url();
  });
}

}  // namespace sim
