#include "sim/history.h"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>

namespace sim {
namespace {

constexpr size_t kHistoryVoters = 3;

member::ProposalPtr Unheeded() {
  return std::make_unique<member::CallbackProposal>([](const member::ApplyResult&) {});
}

}  // namespace

void History::Run(uint64_t number) {
  if (!Await("the founders to serve", [this] { return AllServe(); })) return;
  Machine& founder = *cluster_.machines().front();
  if (cluster_.founders() == 1) WriteLongPrologue();
  DiskImage earlier = founder.CopyDisk();
  GrowTo(kHistoryVoters);
  if (world_.failed()) return;

  Machine* victim = &founder;
  if (world_.OneIn(3)) {
    victim = &cluster_.Any();
    earlier = victim->CopyDisk();
  }
  world_.RunFor(world_.Between({}, seconds(1)));
  const uint64_t kind = number % 7;
  if (kind == 0) {
    ForceNewCluster(cluster_.Any());
  } else if (kind == 1) {
    RollBack(*victim, earlier);
  } else if (kind == 2) {
    ExceedQuota(*victim);
  } else if (kind < 5) {
    ChangeValueInOutage();
  } else {
    Wipe(*victim);
  }
  GrowTo(kHistoryVoters);
}

// More than one message holds, so that whoever replays the log applies a part of it first.
void History::WriteLongPrologue() {
  if (cluster_.options().snapshot_count < member::MemberOptions().snapshot_count) return;
  Machine& founder = *cluster_.machines().front();
  // The lease does not exist, so the values stay out of the db.
  for (int i = 0; i < 3; ++i) {
    clients_.Write(founder, {.kind = OpKind::kPut,
                             .key = "long",
                             .value = std::string(400'000, 'x'),
                             .lease = 999'999});
  }
  world_.RunFor(milliseconds(100));
}

void History::GrowTo(size_t voters) {
  while (!world_.failed() && cluster_.members().Voters().size() < voters) {
    const size_t wanted = cluster_.members().Voters().size() + 1;
    const Machine& newcomer = cluster_.AddMachine();
    Await(
        "a member to be added", [&] { return cluster_.IsMember(newcomer); },
        [&](member::Member& leader) { leader.AddMember({newcomer.url()}, false, Unheeded()); });
    Await("a new member to vote",
          [&] { return cluster_.members().Voters().size() == wanted && AllServe(); });
  }
}

void History::Wipe(Machine& victim) {
  TakeDown(victim);
  world_.Note(Count::kWipes);
  victim.rejoins = !victim.joins() && world_.OneIn(2);
  const bool has_no_peer = !victim.joins() && !victim.rejoins && cluster_.founders() == 1;
  if (world_.OneIn(3)) {
    for (const auto& other : cluster_.machines())
      cluster_.network().Cut(victim, *other, seconds(1));
  }
  victim.ReplaceDisk({}, /*unnoticed=*/has_no_peer);
  if (Await("a member without its log to stay down", [&] { return victim.retired(); }))
    Remove(victim);
}

// A leader that never knew the longer log cannot tell, and the member catches up.
void History::RollBack(Machine& victim, const DiskImage& image) {
  TakeDown(victim);
  world_.Note(Count::kRollbacks);
  victim.ReplaceDisk(image, /*unnoticed=*/true);
  const auto follows = [&, index = cluster_.oracle().last_index()] {
    const Machine* const leader = cluster_.Leader();
    return leader != nullptr && victim.process() != nullptr &&
           victim.process()->member().leader() == leader->id() &&
           victim.process()->member().applied_index() >= index;
  };
  if (!Await("a rolled-back member to end or to follow",
             [&] { return victim.retired() || follows(); })) {
    return;
  }
  victim.retired() ? Remove(victim) : victim.Readmit();
}

// After the outage one member is far behind, so the other two have only each other to compare with.
// Their tie is broken by the WAL, or by the third member's older revision. A compaction would take
// that evidence away, and neither would serve: a listed limit.
void History::ChangeValueInOutage() {
  const Op put{.kind = OpKind::kPut, .key = "kept", .value = "a value that stays"};
  clients_.compactions = false;
  const auto is_written = [&] { return cluster_.oracle().model().keys().contains(put.key); };
  if (!Await("a write", is_written,
             [&](member::Member&) { clients_.Write(*cluster_.Leader(), put); })) {
    return;
  }
  world_.RunFor(seconds(2));
  Machine& behind = cluster_.Any();
  TakeDown(behind);
  world_.RunFor(seconds(3));

  // The member that stops last has the longest log, if it leads.
  Machine* changed = cluster_.Leader();
  if (changed == nullptr) return world_.Fail("the leader is deposed without a fault");
  Machine* healthy = cluster_.machines()[3 - behind.number() - changed->number()].get();
  if (world_.OneIn(3)) std::swap(changed, healthy);
  for (Machine* machine : {healthy, changed}) {
    machine->Stop();
    machine->StartIn(seconds(1000));
    world_.RunFor(milliseconds(300));
  }
  world_.Note(Count::kChangedValues);
  changed->ChangeValue(put.value);

  cluster_.options().checks_db_at_start = true;
  for (const auto& machine : cluster_.machines()) machine->StartIn(world_.Between({}, seconds(2)));
  if (!Await("a changed db to be refused",
             [&] { return changed->retired() || !changed->may_be_wrong(); })) {
    return;
  }
  if (changed->retired()) Remove(*changed);
  clients_.compactions = true;
}

// The simulated clients ask for no room, so only the writes of other members can raise the alarm.
void History::ExceedQuota(Machine& victim) {
  const Model& model = cluster_.oracle().model();
  victim.quota_bytes = 1;
  victim.Stop();
  if (!Await("a member to raise NOSPACE", [&] { return model.no_space().contains(victim.id()); }))
    return;
  world_.Note(Count::kExceededQuotas);
  world_.RunFor(seconds(2));

  victim.quota_bytes = 0;
  victim.Stop();
  const Op disarm{.kind = OpKind::kAlarm, .alarm_of = victim.id()};
  Await(
      "NOSPACE to be lifted", [&] { return model.no_space().empty() && AllServe(); },
      [&](member::Member&) { clients_.Write(*cluster_.Leader(), disarm); });
}

// Only what the survivor has is kept, so the others are lost while it has all.
void History::ForceNewCluster(Machine& survivor) {
  const auto has_all = [&] {
    return survivor.process() != nullptr && !survivor.process()->IsAheadOfWal() &&
           survivor.process()->member().applied_index() == cluster_.oracle().last_index();
  };
  if (!Await("the survivor to catch up", has_all)) return;
  world_.Note(Count::kForcedClusters);
  for (const auto& machine : cluster_.machines()) {
    if (machine.get() != &survivor) machine->Retire();
  }
  survivor.Crash(/*power_cut=*/world_.OneIn(2));
  survivor.forces_new_cluster = true;
  if (world_.OneIn(2)) survivor.FailDiskAt(1 + world_.Below(20), /*once=*/false, true);
  Await("the survivor to serve alone",
        [&] { return cluster_.members().members.size() == 1 && AllServe(); });
  survivor.forces_new_cluster = false;
  survivor.Heal();
}

void History::TakeDown(Machine& victim) {
  victim.Crash(/*power_cut=*/false);
  victim.StartIn(seconds(1000));
  const raft::Index index = cluster_.oracle().last_index();
  Await("the others to go on", [&] {
    const Machine* const leader = cluster_.Leader();
    return leader != nullptr && leader->process()->member().applied_index() > index;
  });
}

void History::Remove(Machine& victim) {
  world_.Note(Count::kReplacements);
  cluster_.OnRemovalRequested(victim.id());
  Await(
      "a member to be removed", [&] { return !cluster_.IsMember(victim); },
      [&](member::Member& leader) { leader.RemoveMember(victim.id(), Unheeded()); });
}

// Each must also know that all have started, as after the first seconds of any cluster.
bool History::AllServe() const {
  return std::ranges::all_of(cluster_.machines(), [this](const auto& machine) {
    if (!cluster_.IsMember(*machine)) return true;
    if (!Clients::Serves(*machine) || !machine->process()->member().ready()) return false;
    return machine->process()->member().membership()->members == cluster_.members().members;
  });
}

bool History::Await(std::string_view what, const std::function<bool()>& holds,
                    const std::function<void(member::Member& leader)>& attempt) {
  for (int i = 0; i < 60 && !world_.failed(); ++i) {
    if (Machine* const leader = cluster_.Leader(); attempt && leader != nullptr)
      attempt(leader->process()->member());
    if (world_.RunUntil(holds, seconds(1))) return !world_.failed();
  }
  world_.Fail("waited in vain for {}", what);
  return false;
}

}  // namespace sim
