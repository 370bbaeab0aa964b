#include "sim/nemesis.h"

#include <memory>

#include "base/status.h"

namespace sim {
namespace {

member::ProposalPtr Traced(World& world, const char* what) {
  return std::make_unique<member::CallbackProposal>(
      [&world, what](const member::ApplyResult& result) {
        world.Trace("{}: {}", what, result.status.ToString());
      });
}

}  // namespace

Nemesis::Nemesis(Cluster& cluster, Clients& clients, bool may_change_members)
    : cluster_(cluster), world_(cluster.world()), clients_(clients) {
  std::vector<Fault> possible = {
      &Nemesis::Kill,     &Nemesis::CrashAll,      &Nemesis::Stop,
      &Nemesis::Pause,    &Nemesis::StallApply,    &Nemesis::FailDisk,
      &Nemesis::FillDisk, &Nemesis::FailNextStart, &Nemesis::SlowWal,
      &Nemesis::StallDb,  &Nemesis::Defragment,    &Nemesis::CutPowerInCompaction,
      &Nemesis::HangDisk};
  const bool changes_members = may_change_members && world_.OneIn(2);
  if (cluster.machines().size() > 1 || changes_members) {
    possible.insert(possible.end(),
                    {&Nemesis::Partition, &Nemesis::PartitionOneWay, &Nemesis::DegradeNetwork,
                     &Nemesis::BreakConnections, &Nemesis::SuspectWrongly, &Nemesis::FallBehind,
                     &Nemesis::MoveLeader, &Nemesis::RefusePeers, &Nemesis::ReplaceStreams,
                     &Nemesis::EndWhileWalHangs});
  }
  faults_ = {&Nemesis::FailDisk};
  for (const Fault fault : possible) {
    if (world_.OneIn(2)) faults_.push_back(fault);
  }
  if (changes_members)
    faults_.insert(faults_.end(), 1 + faults_.size() / 2, &Nemesis::ChangeMembers);
}

void Nemesis::Strike() {
  Machine* victim = world_.OneIn(3) ? cluster_.Leader() : nullptr;
  if (victim == nullptr) victim = &cluster_.Any();
  const Fault fault = faults_[world_.Below(faults_.size())];
  if (victim->process() != nullptr) (this->*fault)(*victim);
}

// --- machines ---

void Nemesis::Kill(Machine& victim) {
  const bool power_cut = world_.OneIn(2);
  if (!power_cut) world_.Note(Count::kKills);
  victim.Crash(power_cut);
}

void Nemesis::CrashAll(Machine&) {
  if (!world_.OneIn(3)) return;
  for (const auto& machine : cluster_.machines()) {
    if (machine->process() != nullptr) machine->Crash(/*power_cut=*/true);
  }
}

void Nemesis::Stop(Machine& victim) { victim.Stop(); }

void Nemesis::Pause(Machine& victim) {
  if (victim.process()->in_sync()) return;
  world_.Note(Count::kPauses);
  world_.Trace("{}: pauses", victim.name());
  victim.process()->Pause(DrawDuration());
}

void Nemesis::StallApply(Machine& victim) {
  world_.Note(Count::kApplyStalls);
  world_.Trace("{}: its apply loop stalls", victim.name());
  victim.process()->Stall(Lane::kApply, DrawDuration());
}

// --- disks ---

void Nemesis::FailDisk(Machine& victim) {
  const uint64_t n = 1 + world_.Below(100);
  const bool once = world_.OneIn(4);
  const bool power_cut = !world_.OneIn(4);
  victim.FailDiskAt(n, once, power_cut);
}

void Nemesis::FailNextStart(Machine& victim) {
  Kill(victim);
  const uint64_t n = 1 + world_.Below(20);
  victim.FailDiskAt(n, /*once=*/false, /*power_cut=*/world_.OneIn(2));
}

void Nemesis::FillDisk(Machine& victim) { victim.FillDisk(world_.Below(24 << 10)); }

// Pacing begins only under many writes.
void Nemesis::RationWal(Machine& victim) {
  world_.Trace("{}: every few syncs of its WAL stall", victim.name());
  victim.wal_sync_delay = world_.Between(milliseconds(20), milliseconds(70));
  victim.quick_wal_syncs = 5 + world_.Below(5);
  constexpr Duration kBurst = milliseconds(700);
  for (Duration at{}; at < kBurst; at += milliseconds(4))
    world_.After(at, [this] { clients_.MakeCalls(); });
  world_.After(kBurst, [&victim] {
    victim.wal_sync_delay = {};
    victim.quick_wal_syncs = 0;
  });
  if (!world_.OneIn(2)) return;
  world_.After(world_.Between(kBurst / 2, kBurst), [&victim] {
    if (victim.process() != nullptr) victim.Crash(/*power_cut=*/true);
  });
}

void Nemesis::SlowWal(Machine& victim) {
  if (world_.OneIn(5)) return RationWal(victim);
  world_.Trace("{}: its WAL is slow", victim.name());
  const Duration longest = world_.OneIn(4) ? milliseconds(1500) : milliseconds(100);
  victim.wal_sync_delay = world_.Between(milliseconds(1), longest);
  world_.After(DrawDuration(), [&victim] { victim.wal_sync_delay = {}; });
}

// For longer than any timeout, at times. The db's is StallDb.
void Nemesis::HangDisk(Machine& victim) {
  const bool wal = !world_.OneIn(3);
  world_.Note(wal ? Count::kWalHangs : Count::kSnapDirHangs);
  world_.Trace("{}: its {} hangs", victim.name(), wal ? "WAL" : "snap directory");
  victim.process()->Stall(wal ? Lane::kWal : Lane::kHousekeeping, 3 * DrawDuration());
}

// By then it has responded to writes that only the others have synced.
void Nemesis::EndWhileWalHangs(Machine& victim) {
  const Duration hang = world_.Between(milliseconds(200), milliseconds(1900));
  world_.Note(Count::kWalHangs);
  world_.Trace("{}: its WAL hangs until it ends", victim.name());
  victim.process()->Stall(Lane::kWal, hang + seconds(1));
  if (world_.OneIn(3)) victim.process()->StartDefragmentation();
  world_.After(hang, [this, &victim, run = victim.run()] {
    if (victim.process(run) == nullptr) return;
    if (world_.OneIn(4)) return victim.Stop();
    CrashAll(victim);
    if (victim.process() != nullptr) Kill(victim);
  });
}

void Nemesis::StallDb(Machine& victim) {
  world_.Note(Count::kDbStalls);
  world_.Trace("{}: its db stalls", victim.name());
  victim.process()->Stall(Lane::kBackend, 2 * DrawDuration());
}

void Nemesis::Defragment(Machine& victim) {
  victim.process()->StartDefragmentation();
  if (world_.OneIn(2)) victim.FailDiskAt(1 + world_.Below(30), /*once=*/false, /*power_cut=*/true);
}

void Nemesis::CutPowerInCompaction(Machine& victim) {
  if (!Clients::Serves(victim)) return;
  victim.FailDiskAt(3 + world_.Below(25), /*once=*/false, /*power_cut=*/true);
  clients_.Write(victim,
                 {.kind = OpKind::kCompact, .revision = cluster_.oracle().model().revision()});
}

// --- the network ---

void Nemesis::Partition(Machine& victim) {
  const Machine& companion = cluster_.machines().size() > 3 ? cluster_.Any() : victim;
  CutOff(victim, companion, DrawDuration());
}

void Nemesis::CutOff(const Machine& victim, const Machine& companion, Duration duration) {
  world_.Note(Count::kPartitions);
  world_.Trace("{} and {} are cut off", victim.name(), companion.name());
  for (const auto& other : cluster_.machines()) {
    if (other.get() == &victim || other.get() == &companion) continue;
    for (const Machine* inside : {&victim, &companion}) {
      cluster_.network().Cut(*inside, *other, duration);
      cluster_.network().Cut(*other, *inside, duration);
    }
  }
}

void Nemesis::PartitionOneWay(Machine& victim) {
  world_.Note(Count::kOneWayPartitions);
  const Duration duration = DrawDuration();
  const bool outgoing = world_.OneIn(2);
  world_.Trace("{} cannot {}", victim.name(), outgoing ? "send" : "receive");
  for (const auto& other : cluster_.machines()) {
    if (world_.OneIn(4)) continue;
    cluster_.network().Cut(outgoing ? victim : *other, outgoing ? *other : victim, duration);
  }
}

void Nemesis::DegradeNetwork(Machine&) {
  Network& network = cluster_.network();
  if (world_.OneIn(2)) network.loss_percent = world_.Below(20);
  if (world_.OneIn(2)) network.reorder_percent = world_.Below(20);
  if (world_.OneIn(2)) network.delay_max = world_.Between({}, milliseconds(300));
  world_.Trace("the network degrades");
  world_.After(DrawDuration(), [&network] {
    network.loss_percent = network.reorder_percent = 0;
    network.delay_max = {};
  });
}

void Nemesis::BreakConnections(Machine&) {
  Network& network = cluster_.network();
  network.break_percent = 1 + world_.Below(15);
  world_.Trace("connections break");
  world_.After(DrawDuration(), [&network] { network.break_percent = 0; });
}

void Nemesis::SuspectWrongly(Machine& victim) { cluster_.network().ReportDown(victim); }

// The others take it for dead, while it goes on serving its clients.
void Nemesis::RefusePeers(Machine& victim) {
  world_.Note(Count::kRefusingPorts);
  cluster_.network().ReportDown(victim);
  CutOff(victim, victim, DrawDuration());
}

void Nemesis::ReplaceStreams(Machine& victim) {
  for (const auto& other : cluster_.machines()) {
    if (other.get() != &victim && other->process() != nullptr)
      other->process()->streams().Replace(victim);
  }
}

// Its own snapshot waits for the db while it misses so much that it is sent the leader's.
void Nemesis::FallBehind(Machine& victim) {
  const Duration in_touch = world_.Between(seconds(1), seconds(2));
  const Duration cut_off = world_.Between(seconds(1), seconds(3));
  world_.Note(Count::kDbStalls);
  victim.process()->Stall(Lane::kBackend, in_touch + cut_off + seconds(3));
  world_.After(in_touch, [this, &victim, cut_off] { CutOff(victim, victim, cut_off); });
}

// --- the operator ---

void Nemesis::MoveLeader(Machine& victim) {
  Machine* const leader = cluster_.Leader();
  if (leader == nullptr) return;
  const raft::NodeId to = leader == &victim ? cluster_.Any().id() : victim.id();
  leader->process()->member().MoveLeader(to, [&world = world_](const absl::Status& moved) {
    if (moved.ok()) world.Note(Count::kTransfers);
  });
}

void Nemesis::ChangeMembers(Machine& via) {
  if (!Clients::Serves(via) || !via.process()->member().ready()) return;
  member::Member& member = via.process()->member();
  const std::vector<uint64_t> learners = cluster_.members().Learners();
  if (Machine& slow = cluster_.Any(); slow.process() != nullptr && world_.OneIn(3))
    StallApply(slow);
  const uint64_t dice = world_.Below(3);
  if (dice == 0) return RemoveMember(member);

  if (Machine* leader = cluster_.Leader(); dice == 1 && !learners.empty() && leader != nullptr)
    return leader->process()->member().PromoteMember(learners.front(), Traced(world_, "promotion"));

  // The last machine is tried again until it is added. Not after its removal: it may start with
  // the removed id, and then no process would have the new one.
  Machine* newcomer = cluster_.machines().back().get();
  if (!newcomer->joins() || newcomer->id() != raft::kNoNode || cluster_.IsMember(*newcomer) ||
      newcomer->url() == url_to_remove_) {
    if (cluster_.machines().size() >= cluster_.founders() + 2) return;
    newcomer = &cluster_.AddMachine();
  }
  const bool learner = world_.OneIn(2);
  member.AddMember({newcomer->url()}, learner, Traced(world_, "addition"));
}

// At most one voter goes, of three or more. Raft may lose its quorum for good when one of two goes.
void Nemesis::RemoveMember(member::Member& via) {
  const std::vector<uint64_t> voters = cluster_.members().Voters();
  if (voter_to_remove_ == raft::kNoNode && voters.size() >= 3) {
    voter_to_remove_ = voters[world_.Below(voters.size())];
    url_to_remove_ = cluster_.members().Find(voter_to_remove_)->peer_urls.front();
  }
  if (voter_to_remove_ == raft::kNoNode) return;
  cluster_.OnRemovalRequested(voter_to_remove_);
  via.RemoveMember(voter_to_remove_, Traced(world_, "removal"));
}

}  // namespace sim
