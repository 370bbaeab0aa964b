#include "sim/incidents.h"

#include <algorithm>
#include <iterator>
#include <string>
#include <vector>

namespace sim {
namespace {

constexpr int64_t kSmallQuotaBytes = 3 << 20;

void KeepDown(Machine& machine) {
  machine.Crash(/*power_cut=*/false);
  machine.StartIn(seconds(1000));
}

}  // namespace

Incidents::Kind Incidents::KindOf(uint64_t number, size_t founders) {
  if (founders == 1) return number % 3 == 0 ? Kind::kFullStore : Kind::kLostFounder;
  constexpr Kind kKinds[] = {Kind::kLostDisks,   Kind::kFullStore, Kind::kLostMajority,
                             Kind::kFailingDisk, Kind::kRollbacks, Kind::kRemoval,
                             Kind::kChangedDbs};
  return number % 10 < std::size(kKinds) ? kKinds[number % 10] : Kind::kLostDisks;
}

Incidents::Incidents(Cluster& cluster, Clients& clients, uint64_t number)
    : cluster_(cluster),
      world_(cluster.world()),
      clients_(clients),
      // That bug shows in no other incident.
      kind_(cluster.breakage() == Breakage::kBlind ? Kind::kFullStore
                                                   : KindOf(number, cluster.founders())) {
  const member::MemberOptions defaults;
  member::MemberOptions& options = cluster_.options();
  // A founder that has taken a snapshot on its own exits, which is a listed limit.
  if (kind_ == Kind::kLostFounder) options.snapshot_count += 20;
  if (kind_ == Kind::kLostFounder && number % 2 == 0) {
    options.cluster_record = "/record";
    cluster_.machines().front()->has_autopilot = true;
  }
  if (kind_ != Kind::kFullStore) return;
  options.log_bytes_max = defaults.log_bytes_max;
  options.wal_segment_bytes = 256 << 10;
  options.max_request_bytes = 64 << 10;
  options.snapshot_catchup_entries = 100;
  clients_.compactions = false;
  cluster_.Any().has_autopilot = true;
  for (const auto& machine : cluster_.machines()) {
    if (machine->has_autopilot) machine->quota_bytes = kSmallQuotaBytes;
  }
}

void Incidents::Run() {
  if (!history_.Await("the founders to serve", [this] { return history_.AllServe(); })) return;
  switch (kind_) {
    case Kind::kLostDisks:
      return world_.RunFor(seconds(1));
    case Kind::kLostMajority:
      return LoseMajority();
    case Kind::kFailingDisk:
      return KeepDamaging(cluster_.Any());
    case Kind::kRollbacks:
      return RollBackTwice(cluster_.Any());
    case Kind::kRemoval:
      return RemoveByHand(cluster_.Any());
    case Kind::kLostFounder:
      return LoseFounderTwice();
    case Kind::kChangedDbs:
      ChangeDb(/*fails_checksum=*/true, cluster_.founders() / 2);
      ChangeDb(/*fails_checksum=*/world_.OneIn(2), 0);
      return ChangeDb(/*fails_checksum=*/true, cluster_.founders() / 2);
    case Kind::kFullStore:
      return FillStore();
  }
}

void Incidents::Step() {
  if (kind_ == Kind::kLostDisks) LoseDiskOrInterrupt();
  if (kind_ == Kind::kFullStore) WriteMuch();
}

// --- lost disks ---

// The nemesis strikes only members that run, so it would spare most of a replacement.
void Incidents::LoseDiskOrInterrupt() {
  Machine& victim = cluster_.Any();
  if (victim.lost_data() && world_.OneIn(6)) {
    world_.Note(Count::kInterruptedReplacements);
    const uint64_t dice = world_.Below(3);
    if (dice == 0) return victim.Crash(/*power_cut=*/world_.OneIn(2));
    if (dice == 1) return victim.FailDiskAt(1 + world_.Below(30), /*once=*/false, true);
    const Machine& other = cluster_.Any();
    return cluster_.network().Cut(victim, other, world_.Between({}, seconds(4)));
  }
  const auto others_lost = std::ranges::count_if(cluster_.machines(), [&](const auto& machine) {
    return machine.get() != &victim && machine->lost_data();
  });
  const bool joins = victim.lost_data() && victim.process() != nullptr;
  if (static_cast<size_t>(others_lost) >= cluster_.founders() / 2 || !victim.has_autopilot ||
      !world_.OneIn(joins ? 2 : 12) || ++losses_[victim.number()] > 2) {
    return;
  }
  if (joins) world_.Note(Count::kLossesWhileJoining);
  if (!victim.lost_data()) victim.rejoins = world_.OneIn(2);
  MayLoseJournal(victim) && world_.OneIn(2) ? Wipe(victim) : DamageWal(victim);
}

// From its removal until it has a promotion lease, a member that is wiped needs a person.
bool Incidents::MayLoseJournal(const Machine& machine) const {
  return std::ranges::any_of(cluster_.members().members, [&](const auto& entry) {
    const auto& [id, listed] = entry;
    return listed.peer_urls.front() == machine.url() && !cluster_.rules().IsGivenUp(id) &&
           (!listed.is_learner || cluster_.HasPromotionLease(id));
  });
}

// Nothing may happen, also while the survivors are away. Then the volumes are mounted again.
void Incidents::LoseMajority() {
  world_.Note(Count::kLostMajorities);
  const auto& machines = cluster_.machines();
  std::vector<DiskImage> volumes;
  for (size_t i = 0; i <= machines.size() / 2; ++i) {
    KeepDown(*machines[i]);
    volumes.push_back(machines[i]->CopyDisk());
    Wipe(*machines[i]);
  }
  world_.RunFor(world_.Between(seconds(1), seconds(40)));
  for (size_t i = 0; i < machines.size(); ++i) {
    if (i >= volumes.size()) {
      KeepDown(*machines[i]);
    } else if (world_.OneIn(2)) {
      machines[i]->Crash(/*power_cut=*/true);
    }
  }
  world_.RunFor(seconds(8));
  for (size_t i = 0; i < volumes.size(); ++i) {
    if (machines[i]->process() != nullptr)
      return world_.Fail("A1: {} starts without its data and without a quorum",
                         machines[i]->name());
    KeepDown(*machines[i]);
    machines[i]->ReturnDisk(volumes[i]);
  }
  for (const auto& machine : machines) machine->StartIn(world_.Between({}, seconds(1)));
}

void Incidents::KeepDamaging(Machine& victim) {
  const auto gives_up = [&] {
    return victim.refusal().find("Replace the disk") != std::string::npos;
  };
  while (!gives_up()) {
    DamageWal(victim);
    if (!history_.Await("a replacement or a refusal",
                        [&] { return !victim.lost_data() || gives_up(); }))
      return;
  }
  world_.Note(Count::kFailingDisks);
  Wipe(victim);
  AwaitVote(victim);
}

// The second time, its files may be those of a removed id. Under a new leader it may just catch up.
void Incidents::RollBackTwice(Machine& victim) {
  const DiskImage earlier = victim.CopyDisk();
  for (int round = 0; round < 2; ++round) {
    world_.RunFor(seconds(1));
    history_.TakeDown(victim);
    world_.Note(Count::kRollbacks);
    Lose(victim, earlier, /*unnoticed=*/true);
    const auto serves = [&] { return victim.process() != nullptr && victim.process()->serves(); };
    if (!history_.Await("a rolled-back member to serve", serves)) return;
    victim.Readmit();
  }
}

void Incidents::RemoveByHand(Machine& victim) {
  history_.TakeDown(victim);
  history_.Remove(victim);
  world_.OneIn(2) ? Wipe(victim) : DamageWal(victim);
  history_.Await("a removed member to stay out",
                 [&] { return victim.refusal().find("stays out") != std::string::npos; });
  victim.Retire();
  history_.GrowTo(3);
}

// Its flags name only itself. The second time, the others call it by an id that it cannot know.
void Incidents::LoseFounderTwice() {
  history_.GrowTo(3);
  Machine& founder = *cluster_.machines().front();
  const bool has_record = !cluster_.options().cluster_record.empty();
  if (has_record) world_.RunFor(seconds(2));  // here it is written at the ticks of the pilot
  for (int round = 0; round < 2 && !world_.failed(); ++round) {
    history_.TakeDown(founder);
    const Duration unreachable = world_.Between({}, seconds(4));
    for (const auto& other : cluster_.machines()) {
      cluster_.network().Cut(founder, *other, unreachable);
      cluster_.network().Cut(*other, founder, unreachable);
    }
    Wipe(founder, /*unnoticed=*/!has_record && unreachable > milliseconds(200));
    if (has_record) cluster_.rules().OnPastSeen(founder);
    AwaitVote(founder);
  }
}

// The victim must heal, also while the quorum needs it, and across a power cut.
void Incidents::ChangeDb(bool fails_checksum, size_t others_down) {
  const Op put{.kind = OpKind::kPut, .key = "kept", .value = "a value that stays"};
  const auto is_written = [&] { return cluster_.oracle().model().keys().contains(put.key); };
  if (!history_.Await("a write", is_written,
                      [&](member::Member&) { clients_.Write(*cluster_.Leader(), put); }))
    return;
  const auto& machines = cluster_.machines();
  Machine& victim = cluster_.Any();
  const auto neighbour = [&](size_t i) -> Machine& {
    return *machines[(victim.number() + i) % machines.size()];
  };
  for (size_t i = 1; i <= others_down; ++i) history_.TakeDown(neighbour(i));
  world_.RunFor(world_.Between(seconds(3), seconds(5)));
  // A listed limit: a db from before the victim's last raft snapshot is of no use to it.
  const auto has_donor = [&] {
    return victim.process()->member().backend().durable_index() <=
           neighbour(others_down + 1).process()->member().applied_index();
  };
  if (!history_.Await("a donor", has_donor)) return;
  victim.Crash(/*power_cut=*/world_.OneIn(2));
  victim.has_autopilot = true;
  victim.ChangeValue(put.value, fails_checksum);
  if (world_.OneIn(2)) victim.FailDiskAt(1 + world_.Below(25), /*once=*/false, true);
  if (!history_.Await("a db to be repaired", [&] { return Clients::Serves(victim); })) return;
  for (const auto& machine : machines) machine->Heal();
  history_.Await("all to pass their checks", [&] {
    return history_.AllServe() && std::ranges::all_of(machines, [](const auto& machine) {
             return machine->process()->member().trust().verified();
           });
  });
}

void Incidents::Wipe(Machine& victim, bool unnoticed) {
  world_.Note(Count::kWipes);
  Lose(victim, {}, unnoticed);
}

void Incidents::DamageWal(Machine& victim) {
  world_.Note(Count::kDamagedWals);
  KeepDown(victim);
  DiskImage left = victim.CopyDisk();
  const auto is_segment = [](const auto& file) {
    return file.first.starts_with("/data/member/wal/") && file.first.ends_with(".wal");
  };
  if (world_.OneIn(3)) std::erase_if(left, is_segment);
  for (auto& file : left) {
    if (is_segment(file)) file.second.replace(0, 6, "damage");
  }
  if (cluster_.breakage() == Breakage::kNoJournal) left.erase(replace::JournalPath(kDataDir));
  Lose(victim, left, /*unnoticed=*/false);
}

void Incidents::Lose(Machine& victim, const DiskImage& left, bool unnoticed) {
  KeepDown(victim);
  victim.Heal();
  victim.downtime_max = seconds(1);
  victim.has_autopilot = true;
  cluster_.rules().OnLoss(victim, /*wiped=*/left.empty() || unnoticed);
  victim.ReplaceDisk(left, unnoticed);
}

bool Incidents::AwaitVote(const Machine& victim) {
  return history_.Await("a member to replace itself",
                        [&] { return !victim.lost_data() && history_.AllServe(); });
}

// --- a full store ---

void Incidents::FillStore() {
  const Model& model = cluster_.oracle().model();
  const auto write_until = [&](Count count, uint64_t times) {
    for (int i = 0; i < 600 && !world_.failed(); ++i) {
      if (world_.counters()[count] >= times) return;
      WriteMuch();
      world_.RunFor(milliseconds(100));
      if (!model.no_space().empty()) world_.Fail("the store has filled up");
    }
    world_.Fail("waited in vain for {}", kCountNames[static_cast<size_t>(count)]);
  };
  cluster_.Any().watch_pauses_until = world_.now() + world_.Between({}, seconds(25));
  write_until(Count::kRefusedGrowth, 5);
  write_until(Count::kEarlyCompactions, world_.counters()[Count::kEarlyCompactions] + 2);
  if (world_.OneIn(2)) return;  // the faults meet a full store

  grows_ = false;
  clients_.compactions = true;
  const Op cleanup{.kind = OpKind::kDelete,
                   .key = std::string(kRunawayPrefix),
                   .end = fmt::format("{}~", kRunawayPrefix)};
  const auto is_small = [](const auto& machine) {
    return !machine->has_autopilot ||
           machine->process()->member().backend().sizes().file_bytes < kSmallQuotaBytes / 3 * 2;
  };
  const auto is_clean = [&] {
    return model.keys().lower_bound(cleanup.key) == model.keys().lower_bound(cleanup.end);
  };
  // Clients cancel some of their calls.
  if (!history_.Await("the cleanup", is_clean,
                      [&](member::Member&) { clients_.Write(cluster_.Any(), cleanup); }))
    return;
  // A member that has just defragmented pauses for a minute, or for two.
  const auto all_small = [&] { return std::ranges::all_of(cluster_.machines(), is_small); };
  if (!world_.RunUntil(all_small, seconds(150))) world_.Fail("the files do not shrink");
}

// One prefix grows, and one key is rewritten. A write that is delayed comes again at the next step.
void Incidents::WriteMuch() {
  std::vector<Op> puts = {{.key = "hot/key", .value = std::string(4000, 'h')},
                          {.key = fmt::format("calm/{}", world_.Below(100)), .value = "v"}};
  if (grows_) {
    puts.push_back({.key = fmt::format("{}{}", kRunawayPrefix, runaway_keys_),
                    .value = std::string(runaway_keys_ < 40 ? 56'000 : 12'000, 'r')});
  }
  Machine* via = &cluster_.Any();
  while (via->quota_bytes == 0) via = &cluster_.Any();
  for (const Op& put : puts) {
    if (!Clients::Serves(*via)) return;
    const space::Verdict verdict = via->process()->autopilot()->Judge(put);
    if (verdict != space::Verdict::kAdmit) continue;
    if (put.key.starts_with(kRunawayPrefix)) ++runaway_keys_;
    if (!via->process()->member().HasRoom(put.value.size()))
      return via->process()->member().RaiseNoSpace([](const absl::Status&) {});
    clients_.Write(*via, put);
  }
}

}  // namespace sim
