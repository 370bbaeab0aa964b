#include "sim/scenario.h"

#include <algorithm>
#include <optional>

#include "base/status.h"
#include "sim/history.h"

namespace sim {
namespace {

constexpr Duration kFaultyTime = seconds(15);
// The longest wait for another snapshot is 30 s.
constexpr Duration kSettlingTimeMax = seconds(60);
constexpr bool kAlways = true;

}  // namespace

size_t FoundersOf(uint64_t seed) {
  constexpr size_t kSizes[] = {3, 1, 3, 5};
  return kSizes[seed % 4];
}

Scenario::Scenario(uint64_t seed, size_t founders, Breakage breakage, bool trace)
    : world_(seed, trace), seed_(seed), cluster_(world_, founders, breakage) {
  clients_ = std::make_unique<Clients>(cluster_);
  Repeat(&kAlways, milliseconds(100), [this] { clients_->PollWatches(); });
}

// The next step is set up first, since this one may wait for a disk.
void Scenario::Repeat(const bool* running, Duration pause_max, const std::function<void()>& step) {
  world_.After(world_.Between({}, pause_max), [this, running, pause_max, again = step] {
    if (!*running) return;
    Repeat(running, pause_max, again);
    again();
  });
}

void Scenario::Run(bool autopilot) {
  clients_->auth_changes = world_.OneIn(3);
  Repeat(&loaded_, milliseconds(120), [this] {
    // These calls pass no admission, and ten seconds of them exceed the reserve of a tiny quota.
    const auto has_quota = [](const auto& machine) { return machine->quota_bytes > 0; };
    const bool fills_store = incidents_ != nullptr && nemesis_ == nullptr &&
                             std::ranges::any_of(cluster_.machines(), has_quota);
    if (!fills_store || world_.OneIn(5)) clients_->MakeCalls();
  });
  Repeat(&loaded_, seconds(2), [this] {
    if (Machine& machine = cluster_.Any(); machine.process() != nullptr)
      machine.Verify(/*thorough=*/true);
  });
  if (autopilot) {
    RunIncidents();
  } else if (seed_ % 20 == 2) {
    RunSlowLeader();
  } else if (seed_ % 20 == 11 || seed_ % 20 == 12) {
    RunHungLeader();
  } else if (seed_ % 40 == 3 || seed_ % 40 == 10) {
    RunStalledMember();
  } else if (seed_ % 40 == 7 || seed_ % 40 == 18) {
    RunSlowDisks();
  } else if (seed_ % 40 == 6 || seed_ % 40 == 27) {
    RunRefusingLeaders();
  } else if (seed_ % 40 == 14 || seed_ % 40 == 23) {
    RunFrozenLeader();
  } else {
    if (seed_ % 12 == 1 || seed_ % 24 == 4) RunHistory();
    RunFaults();
  }
  Finish();
}

void Scenario::RunHistory() {
  // A log that is never truncated makes new members replay the time before the cluster grew.
  if (world_.OneIn(2)) {
    const member::MemberOptions defaults;
    cluster_.options().snapshot_count = defaults.snapshot_count;
    cluster_.options().log_bytes_max = defaults.log_bytes_max;
  }
  History(cluster_, *clients_).Run(seed_ / 12);
}

void Scenario::RunIncidents() {
  cluster_.DrawAutopilots();
  incidents_ = std::make_unique<Incidents>(cluster_, *clients_, seed_ / 4);
  incidents_->Run();
  Repeat(&faulty_, milliseconds(200), [this] { incidents_->Step(); });
  RunFaults();
}

void Scenario::RunFaults() {
  // The others decide on a cluster version, and may restart, before the last founder is there.
  if (cluster_.founders() > 1 && world_.OneIn(4))
    cluster_.machines().back()->StartIn(world_.Between(seconds(2), seconds(8)));
  if (world_.OneIn(6)) cluster_.machines().front()->FailDiskAt(1 + world_.Below(60), false, true);

  const bool may_change_members = incidents_ == nullptr || !incidents_->loses_disks();
  nemesis_ = std::make_unique<Nemesis>(cluster_, *clients_, may_change_members);
  cluster_.on_snapshot_received = [this](Machine& receiver) {
    if (!world_.OneIn(3)) return;
    world_.After(world_.Between({}, milliseconds(100)), [this, &receiver] {
      if (faulty_ && receiver.process() != nullptr) receiver.Crash(/*power_cut=*/world_.OneIn(2));
    });
  };
  const Duration pause_max = world_.Between(milliseconds(400), milliseconds(2000));
  Repeat(&faulty_, pause_max, [this] { nemesis_->Strike(); });
  Repeat(&faulty_, milliseconds(600), [this] { clients_->HoldLocks(); });
  world_.RunFor(kFaultyTime);
  faulty_ = false;
  world_.RunFor(seconds(2));  // for faults that come in two steps
}

// The only fault is a slow disk: on a follower, and then on the leader. Neither changes anything.
void Scenario::RunSlowLeader() {
  // With a log of a few entries a slow member would be sent snapshots, which hide the results of
  // its own proposals from it.
  const member::MemberOptions defaults;
  cluster_.options().snapshot_count = defaults.snapshot_count;
  cluster_.options().log_bytes_max = defaults.log_bytes_max;

  if (!world_.RunUntil([this] { return cluster_.Leader() != nullptr; }, seconds(20)))
    return world_.Fail("no leader is elected");
  world_.RunFor(seconds(1));
  Machine* const leader = cluster_.Leader();
  if (leader == nullptr) return world_.Fail("the first leader is deposed without a fault");
  const raft::Term term = cluster_.oracle().term();
  clients_->must_succeed = true;

  Machine& follower = *cluster_.machines()[(leader->number() + 1) % cluster_.founders()];
  follower.wal_sync_delay = milliseconds(150);
  world_.RunFor(seconds(8));
  follower.wal_sync_delay = {};
  if (cluster_.oracle().term() != term) return world_.Fail("a slow follower causes an election");

  leader->wal_sync_delay = milliseconds(150);
  world_.RunFor(seconds(8));
  if (cluster_.oracle().term() != term) return world_.Fail("a slow leader hands over");
  world_.Note(Count::kSlowLeaders);
}

bool Scenario::AwaitAllReady() {
  const auto all_ready = [this] {
    return cluster_.Leader() != nullptr &&
           std::ranges::all_of(cluster_.machines(), [](const auto& machine) {
             return machine->process() != nullptr && machine->process()->member().ready();
           });
  };
  if (!world_.RunUntil(all_ready, seconds(20))) world_.Fail("the members are not ready");
  return !world_.failed();
}

// The only fault is that each sync of one member takes about 3 s: a follower's, then the leader's.
// No call through any member waits for it. Then all lose power, and no acknowledged write may go.
void Scenario::RunStalledMember() {
  const member::MemberOptions defaults;  // as in RunSlowLeader
  cluster_.options().snapshot_count = defaults.snapshot_count;
  cluster_.options().log_bytes_max = defaults.log_bytes_max;
  clients_->compactions = false;  // their responses wait for the db's commit
  if (!AwaitAllReady()) return;
  world_.RunFor(seconds(1));
  Machine* const leader = cluster_.Leader();
  if (leader == nullptr) return world_.Fail("the first leader is deposed without a fault");
  clients_->must_succeed = true;
  clients_->latency_max = milliseconds(400);

  Machine& follower = *cluster_.machines()[(leader->number() + 1) % cluster_.founders()];
  follower.wal_latency = seconds(3);
  world_.RunFor(seconds(7));
  follower.wal_latency = {};
  world_.RunFor(seconds(7));  // the write that is running, and the one whose time is drawn

  leader->wal_latency = seconds(3);
  world_.RunFor(world_.Between(seconds(5), seconds(8)));
  if (cluster_.Leader() == leader) return world_.Fail("a leader with a stalled disk stays");
  clients_->must_succeed = false;
  clients_->latency_max = kNever;
  for (const auto& machine : cluster_.machines()) machine->Crash(/*power_cut=*/true);
}

// The only fault is that one of the leader's disks hangs for good. The others must carry on.
void Scenario::RunHungLeader() {
  if (!AwaitAllReady()) return;
  Machine* const hung = cluster_.Leader();
  constexpr Lane kDisks[] = {Lane::kWal, Lane::kBackend, Lane::kHousekeeping};
  const Lane disk = kDisks[world_.Below(3)];
  hung->process()->Stall(disk, seconds(1000));

  const auto moved = [&] { return cluster_.Leader() != nullptr && cluster_.Leader() != hung; };
  if (!world_.RunUntil(moved, disk == Lane::kWal ? seconds(2) : seconds(20)))
    return world_.Fail("a leader with a hung disk stays");
  world_.Note(Count::kHungDiskTransfers);
  const raft::Index index = cluster_.oracle().last_index();
  const raft::Term term = cluster_.oracle().term();
  world_.RunFor(seconds(8));
  if (cluster_.oracle().last_index() < index + 10 || cluster_.oracle().term() != term)
    world_.Fail("a follower with a hung disk disturbs the others");
}

// Every sync outlasts the election timeout, so each member looks hung most of the time. The
// leadership must not go round in circles, and a lost leader must be replaced.
void Scenario::RunSlowDisks() {
  cluster_.options().pre_vote = true;  // or all would campaign while the first writes its vote
  if (!AwaitAllReady()) return;
  for (const auto& machine : cluster_.machines()) machine->wal_latency = seconds(3);
  const auto goes_on = [this](Duration timeout) {
    const raft::Index index = cluster_.oracle().last_index();
    return world_.RunUntil(
        [&] { return cluster_.Leader() != nullptr && cluster_.oracle().last_index() > index; },
        timeout);
  };
  // Six writes of up to 3.5 s in a row. The proposer ends one. A follower whose log is full drops
  // the entry until it has ended one and recorded a snapshot, and its rejection waits for the next.
  // Then it ends another, and writes the entry.
  for (const Duration end = world_.now() + seconds(25); world_.now() < end;) {
    if (!goes_on(seconds(21))) return world_.Fail("nothing is committed while all disks are slow");
  }

  Machine* const leader = cluster_.Leader();
  if (leader == nullptr) return world_.Fail("the leader is deposed while all disks are slow");
  leader->Crash(/*power_cut=*/world_.OneIn(2));
  leader->StartIn(seconds(1000));
  if (!goes_on(seconds(45))) return world_.Fail("no leader is elected while all disks are slow");
  world_.Note(Count::kSlowElections);
}

// The only fault is that the peer port of one leader after the other refuses connections. It is
// replaced at once, and does not know that while its clients go on renewing their locks.
void Scenario::RunRefusingLeaders() {
  Repeat(&faulty_, milliseconds(200), [this] { clients_->HoldLocks(); });
  for (int round = 0; round < 3 && AwaitAllReady(); ++round) {
    world_.RunFor(world_.Between(seconds(1), seconds(2)));
    const Machine* const leader = cluster_.Leader();
    if (leader == nullptr) continue;
    world_.Note(Count::kRefusingPorts);
    cluster_.network().ReportDown(*leader);
    for (const auto& other : cluster_.machines()) {
      cluster_.network().Cut(*leader, *other, seconds(4));
      cluster_.network().Cut(*other, *leader, seconds(4));
    }
    world_.RunFor(seconds(4));
  }
  faulty_ = false;
}

// The only faults are pauses, or a leader that is cut off while its clients renew their locks. A
// short pause, and one that all members share, cause no election. A long one causes it early.
void Scenario::RunFrozenLeader() {
  cluster_.options().pre_vote = true;
  Repeat(&faulty_, milliseconds(200), [this] { clients_->HoldLocks(); });
  if (!AwaitAllReady()) return;
  world_.RunFor(seconds(1));
  Machine* const leader = cluster_.Leader();
  if (leader == nullptr) return world_.Fail("the first leader is deposed without a fault");
  const raft::Term term = cluster_.oracle().term();
  Machine& follower = *cluster_.machines()[(leader->number() + 1) % cluster_.founders()];

  for (int round = 0; round < 5; ++round) {
    leader->process()->Pause(world_.Between({}, milliseconds(140)));
    clients_->Read(follower);
    world_.RunFor(milliseconds(500));

    const Duration lead = world_.Between({}, milliseconds(140));
    const Duration shared = world_.Between(milliseconds(100), milliseconds(450));
    leader->process()->Pause(lead + shared);
    clients_->Read(follower);
    world_.RunFor(lead);
    for (const auto& machine : cluster_.machines()) machine->process()->Pause(shared);
    world_.RunFor(seconds(1));
  }
  if (cluster_.oracle().term() != term) return world_.Fail("a short pause causes an election");
  world_.RunFor(seconds(10));  // until the followers have forgotten the pauses

  if (world_.OneIn(2)) {
    leader->process()->Pause(seconds(3));
  } else {
    for (const auto& other : cluster_.machines()) {
      cluster_.network().Cut(*leader, *other, seconds(3));
      cluster_.network().Cut(*other, *leader, seconds(3));
    }
  }
  clients_->Read(follower);
  // The vote may be split, if a thread waits long for a processor.
  const auto is_given_up = [&] { return follower.process()->member().leader() != leader->id(); };
  if (!world_.RunUntil(is_given_up, milliseconds(450))) return world_.Fail("a frozen leader stays");
  if (world_.RunUntil([&] { return cluster_.oracle().term() > term; }, milliseconds(200)))
    world_.Note(Count::kFrozenLeaders);
  world_.RunFor(seconds(4));
  faulty_ = false;
}

bool Scenario::RunWithDiskFailure(uint64_t n, bool once, bool power_cut) {
  Machine& victim = *cluster_.machines().front();
  victim.FailDiskAt(n, once, power_cut);
  victim.downtime_max = milliseconds(100);
  clients_->short_leases = false;

  for (int part = 0; part < 4 && !world_.failed(); ++part) {
    const auto serves = [&] {
      return Clients::Serves(victim) && victim.process()->member().ready();
    };
    if (!world_.RunUntil(serves, kSettlingTimeMax)) world_.Fail("{} is not ready", victim.name());
    if (world_.failed()) break;
    if (part == 1) victim.process()->StartDefragmentation();
    if (part == 2) {
      const int64_t revision = cluster_.oracle().model().revision();
      clients_->Write(victim, {.kind = OpKind::kCompact, .revision = revision, .physical = true});
    }
    for (int i = 0; i < 5; ++i) {
      clients_->MakeCalls();
      world_.RunFor(milliseconds(20));
    }
    if (part == 2) victim.Stop();
  }
  victim.Stop();
  Finish();
  return victim.failure_reached();
}

// --- after the faults ---

void Scenario::Finish() {
  world_.Trace("the faults end");
  loaded_ = clients_->must_succeed = false;
  cluster_.network().Heal();
  for (const auto& machine : cluster_.machines()) machine->Heal();
  world_.RunFor(milliseconds(10));
  if (!Settle()) return;

  clients_->must_succeed = true;
  for (const auto& machine : cluster_.machines()) {
    if (!cluster_.IsMember(*machine) || !Clients::Serves(*machine)) continue;
    clients_->Write(*machine, {.kind = OpKind::kPut, .key = "last", .value = machine->name()});
    clients_->Read(*machine);
  }
  if (!Settle()) return;
  CompareMembers();

  // What an orderly stop leaves is whole, and all members start from it.
  clients_->must_succeed = false;
  for (const auto& machine : cluster_.machines()) machine->Stop();
  if (!Settle()) return;
  CompareMembers();

  cluster_.oracle().CountUnknownOutcomes();
  for (const auto& machine : cluster_.machines())
    world_.Mix(machine->disk().counters().written_bytes);
  world_.Mix(world_.random().Next());
}

// A cluster must stay so for a few heartbeats, which flush what the faults have left on the way.
bool Scenario::Settle() {
  Duration since = world_.now();
  const Duration quiet = cluster_.machines().size() == 1 ? milliseconds(0) : milliseconds(300);
  const auto settled = [&] {
    if (Unsettled().empty()) return world_.now() - since >= quiet;
    since = world_.now();
    return false;
  };
  if (world_.RunUntil(settled, kSettlingTimeMax)) return true;
  world_.Fail("no progress after the end of all faults: {}", Unsettled());
  return false;
}

std::string Scenario::Unsettled() {
  const Oracle& oracle = cluster_.oracle();
  const Machine* const leader = cluster_.Leader();
  if (leader == nullptr || !cluster_.IsMember(*leader)) return "there is no leader";
  for (const auto& [id, ttl] : oracle.model().leases()) {
    if (Clients::IsShortLease(ttl)) return fmt::format("lease {} does not expire", id);
  }

  for (const auto& machine : cluster_.machines()) {
    const std::string& name = machine->name();
    if (machine->has_autopilot && machine->lost_data() && !machine->retired())
      return fmt::format("{} does not replace itself. {}", name, machine->refusal());
    if (!cluster_.IsMember(*machine)) continue;
    Process* const process = machine->process();
    if (process == nullptr) return name + " does not run";
    member::Member& member = process->member();
    if (!member.ready() || member.leader() != leader->id()) return name + " is not ready";
    if (!member.trust().verified()) return name + " does not pass its check";
    if (!process->serves()) return name + " does not serve";
    if (member.term() != oracle.term() || member.status().applied_term != oracle.term() ||
        member.applied_index() != oracle.last_index()) {
      return name + " is behind";
    }
    if (process->open_calls > 0) return name + " leaves calls without a response";
    if (member.store().stats().compactions_running > 0) return name + " does not finish compacting";
    if (machine->watch_revision <= oracle.model().revision())
      return name + " withholds watch events";
  }
  return "";
}

void Scenario::CompareMembers() {
  std::optional<uint32_t> first_hash;
  for (const auto& machine : cluster_.machines()) {
    if (!cluster_.IsMember(*machine)) continue;
    machine->Verify(/*thorough=*/true);
    member::Member& member = machine->process()->member();
    const auto hash = member.store().HashByRevision(0);
    if (!hash.ok())
      return world_.Fail("{}: HashKV: {}", machine->name(), base::Message(hash.status()));
    if (first_hash.value_or(hash->hash) != hash->hash)
      return world_.Fail("{} has another HashKV than the others", machine->name());
    first_hash = hash->hash;

    const auto view = member.membership();
    if (view->members != cluster_.members().members || view->removed != cluster_.members().removed)
      return world_.Fail("{} has other members than the others", machine->name());
  }
}

}  // namespace sim
