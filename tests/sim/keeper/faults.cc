#include "faults.h"

#include <algorithm>
#include <array>
#include <iterator>
#include <limits>
#include <string>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "maintenance/prune.h"
#include "membership_faults.h"
#include "ops/backup.h"
#include "ops/copy.h"
#include "ops/decide.h"
#include "ops/point.h"
#include "ops/prune.h"
#include "ops/repair.h"
#include "ops/retire.h"
#include "ops/status.h"
#include "ops/verify.h"

namespace keeper_sim {
namespace {

using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::seconds;

constexpr uint64_t kUnlimitedDisk = std::numeric_limits<uint64_t>::max();

size_t AnyStore(Scene& s) { return s.random.Below(s.world.site.buckets.size()); }
size_t AnyKeeperIndex(Scene& s) { return s.random.Below(s.world.keepers.size()); }
Machine& AnyKeeper(Scene& s) { return *s.world.keepers[AnyKeeperIndex(s)]; }
size_t AnyMember(Scene& s) { return s.random.Below(ModelCluster::kMembers); }

template <typename Map>
const typename Map::value_type& AnyOf(Scene& s, const Map& map) {
  return *std::next(map.begin(), static_cast<std::ptrdiff_t>(s.random.Below(map.size())));
}

// --- stores ---

template <bool StoreFaults::*fault>
bool FailStore(Scene& s) {
  s.world.site.buckets[AnyStore(s)]->faults.*fault = true;
  return true;
}

bool EmptyStore(Scene& s) {
  s.world.site.buckets[AnyStore(s)]->Empty();
  s.checker.OnLoss();
  return true;
}

bool LimitStore(Scene& s) {
  Bucket& bucket = *s.world.site.buckets[AnyStore(s)];
  bucket.faults.capacity_bytes = bucket.UsedBytes() + s.random.Below(4096);
  return true;
}

bool SwapStores(Scene& s) {
  auto& buckets = s.world.site.buckets;
  if (buckets.size() < 2 || s.world.shape().own_disks) return false;
  buckets[0]->SwapWith(*buckets[1]);
  return true;
}

template <bool kFlip>
bool DamageObject(Scene& s) {
  const size_t store = AnyStore(s);
  Bucket& bucket = *s.world.site.buckets[store];
  const std::vector<stores::ObjectInfo> objects = bucket.List();
  if (objects.empty()) return false;
  const std::string& name = AnyOf(s, objects).name;
  const uint64_t bit = s.random.Next();
  LOG_DEBUG("damaging", {"store", store}, {"object", name});
  s.checker.AroundDamage(store, name,
                         [&] { kFlip ? bucket.Flip(name, bit) : bucket.Remove(name); });
  return true;
}

// --- keepers ---

bool KillKeeper(Scene& s) {
  // From a few operations to a few ticks' worth, each order of magnitude alike.
  const uint64_t bound = uint64_t{4} << s.random.Below(8);
  const uint64_t operations = 1 + s.random.Below(bound);
  const bool power_cut = s.random.OneIn(2);
  AnyKeeper(s).DieAfter(operations, power_cut);
  return true;
}

bool StopKeeper(Scene& s) {
  Machine& keeper = AnyKeeper(s);
  if (keeper.daemon() == nullptr) return false;
  keeper.StopDaemon();
  return true;
}

bool LoseState(Scene& s) {
  AnyKeeper(s).ReplaceState({});
  return true;
}

bool FillState(Scene& s) {
  AnyKeeper(s).disk().SetCapacity(0);
  return true;
}

bool LeaveLittleRoom(Scene& s) {
  test_support::MemoryFiles& disk = AnyKeeper(s).disk();
  disk.SetCapacity(disk.used_bytes() + (uint64_t{256} << s.random.Below(10)));
  return true;
}

bool RollBackState(Scene& s) {
  if (s.old_states.empty()) return false;
  const auto& [keeper, state] = AnyOf(s, s.old_states);
  s.world.keepers[keeper]->disk().SetCapacity(kUnlimitedDisk);
  s.world.keepers[keeper]->ReplaceState(state);
  return true;
}

bool RotateKeys(Scene& s) {
  s.world.RotateKeys(AnyKeeperIndex(s));
  return true;
}

bool StepClock(Scene& s) {
  constexpr std::array<base::Duration, 4> kSteps = {seconds(20), minutes(2), minutes(40),
                                                    hours(48)};
  Machine& keeper = AnyKeeper(s);
  if (keeper.clock.shift != base::Duration(0)) return false;
  if (s.world.shape().one_clock_step) {
    if (s.checker.points().empty() || std::exchange(s.clock_was_stepped, true)) return false;
    keeper.clock.shift = -kSteps.back();
  } else {
    const base::Duration step = AnyOf(s, kSteps);
    keeper.clock.shift = s.random.OneIn(2) ? step : -step;
  }
  LOG_DEBUG("clock stepped", {"by", base::DurationText(keeper.clock.shift)});
  s.checker.OnClockStep(keeper.clock.shift);
  return true;
}

bool FailDrills(Scene& s) {
  s.world.site.drills_pass = false;
  return true;
}

// --- the cluster ---

template <Condition kCondition>
bool AfflictMember(Scene& s) {
  s.world.site.cluster.SetCondition(AnyMember(s), kCondition);
  return true;
}

bool CorruptMember(Scene& s) { return s.world.site.cluster.Corrupt(AnyMember(s)); }

bool OvertakeArchive(Scene& s) {
  ModelCluster& cluster = s.world.site.cluster;
  if (!cluster.HasQuorum() || !s.world.shape().archive) return false;
  for (int i = 0; i < 4; ++i) cluster.Write();
  cluster.Compact(cluster.committed().revision - static_cast<int64_t>(s.random.Below(2)));
  return true;
}

bool RotateEncryptionKey(Scene& s) {
  if (!s.world.site.cluster.HasQuorum()) return false;
  s.world.site.cluster.RotateEncryptionKey();
  return true;
}

bool LoseQuorum(Scene& s) {
  ModelCluster& cluster = s.world.site.cluster;
  const size_t survivor = AnyMember(s);
  for (size_t i = 0; i < ModelCluster::kMembers; ++i) {
    if (i == survivor) continue;
    cluster.Write();  // which only the survivor may have
    cluster.SetCondition(i, Condition::kDown);
  }
  return !cluster.HasQuorum();
}

bool WipeCluster(Scene& s) {
  s.world.site.cluster.Wipe(/*same_id=*/s.random.OneIn(2));
  return true;
}

bool RestoreByOtherMeans(Scene& s) {
  ModelCluster& cluster = s.world.site.cluster;
  const int64_t revision = AnyOf(s, cluster.eras().back().revisions).first;
  const bool same_id = s.random.OneIn(2);
  const Replica old = cluster.committed();
  // A keeper can tell such a cluster from the old one only by a revision that it has archived.
  const auto knows_more = [&](const auto& keeper) {
    if (keeper->daemon() == nullptr) return false;
    const agent::AgentReport report = keeper->daemon()->report();
    return report.state.error.empty() && report.state.archived_revision == old.revision &&
           report.state.last_full_revision > 0;
  };
  const bool outgrows = same_id && revision < old.revision && cluster.HasQuorum() &&
                        std::ranges::all_of(s.world.keepers, knows_more);
  cluster.RestoreByOtherMeans(cluster.era(), revision, same_id);
  if (!outgrows) return true;
  s.checker.Probe("restored clusters that outgrow the old one");
  cluster.Outgrow(old);
  for (int i = 0; i < 3; ++i) s.world.Tick(seconds(1));  // `status` itself reads no keys
  return true;
}

bool IdleForDays(Scene& s) {
  for (int i = 0; i < 3; ++i) s.world.Tick(hours(17));
  return true;
}

// --- the operator ---

// Runs an operation on any keeper's machine, which may die in it.
template <typename Operation>
bool OnKeeper(Machine& keeper, Operation operation) {
  const auto result = operation(keeper.context());
  // NOLINTNEXTLINE(performance-unnecessary-copy-initialization): changed for some results
  absl::Status status = result.status();
  if constexpr (requires { result->outcome; }) {
    if (result.ok()) status = result->outcome;
  }
  if constexpr (requires { result->failed.front().store; }) {
    for (size_t i = 0; result.ok() && i < result->failed.size(); ++i) {
      const repository::BadCopy& copy = result->failed[i];
      LOG_DEBUG("not copied", {"object", copy.name}, {"store", copy.store}, {"why", copy.why});
    }
  }
  LOG_DEBUG("operation ended", {"status", status});
  return !keeper.Recover() && result.ok();
}

bool Backup(Scene& s) {
  // With a daemon the command only sends it a request, over a real socket.
  const size_t host = AnyKeeperIndex(s);
  Machine& keeper = *s.world.keepers[host];
  const bool had_daemon = keeper.daemon() != nullptr;
  keeper.StopDaemon();
  const auto result = ops::Backup(keeper.context(), {});
  LOG_DEBUG("backup ended", {"status", result.ok() ? result->outcome : result.status()});
  if (!keeper.Recover() && result.ok() && result->outcome.ok()) {
    s.checker.OnBackupSucceeded(host, result->taken.object);
  }
  if (had_daemon) keeper.StartDaemon();
  return true;
}

// The new key may be in use for this one snapshot only.
bool RotateAndBackUp(Scene& s) { return RotateEncryptionKey(s) && Backup(s); }

// `prune`, by a plan that has the bug.
absl::StatusOr<maintenance::PruneResult> PruneBelievingDates(const ops::Context& context) {
  ASSIGN_OR_RETURN(ops::Backups backups, ops::OpenBackups(context, ops::Purpose::kPrune));
  Blind(Plant::kBelieveDates, &backups.catalog().inventory);
  const catalog::RetentionPlan plan = maintenance::PlanPruning(
      context.env.clock.Wall(), maintenance::AskClocks(context.env, backups.stores()),
      ops::SavedState(context.env, context.config, context.cluster).clock,
      context.cluster.retention, backups.stores(), backups.catalog(),
      /*clock_is_right=*/true);
  if (!plan.stopped.empty()) return absl::FailedPreconditionError(plan.stopped);
  return maintenance::Prune(backups, plan, [&](const auto& timeline, const auto& facts) {
    return backups.Note(timeline, facts);
  });
}

bool Prune(Scene& s) {
  if (s.world.site.plant == Plant::kBelieveDates) {
    OnKeeper(AnyKeeper(s), PruneBelievingDates);
    return true;
  }
  OnKeeper(AnyKeeper(s),
           [](const auto& context) { return ops::Prune(context, {.execute = true}); });
  return true;
}

bool Copy(Scene& s) {
  const ops::CopyRequest request{.check = s.random.OneIn(2)};
  OnKeeper(AnyKeeper(s), [&](const auto& context) { return ops::Copy(context, request); });
  return true;
}

bool Repair(Scene& s) {
  OnKeeper(AnyKeeper(s), [](const auto& context) { return ops::Repair(context); });
  return true;
}

bool Verify(Scene& s) {
  const ops::VerifyRequest request{.percent = 100, .acknowledge = s.random.OneIn(2)};
  OnKeeper(AnyKeeper(s), [&](const auto& context) { return ops::Verify(context, request); });
  return true;
}

bool PinOrRelease(Scene& s) {
  const catalog::Inventory* inventory = s.checker.inventory();
  if (inventory == nullptr) return false;
  std::vector<const catalog::Object*> snapshots;
  for (const catalog::Object& object : inventory->objects) {
    if (object.kind == catalog::Kind::kFull && object.Available()) snapshots.push_back(&object);
  }
  if (snapshots.empty()) return false;

  const catalog::Object& snapshot = *AnyOf(s, snapshots);
  const ops::KeepRequest request{.object = snapshot.name,
                                 .release = snapshot.pinned && s.random.OneIn(2)};
  if (request.release) s.checker.OnRelease(snapshot.FirstName());
  const bool done =
      OnKeeper(AnyKeeper(s), [&](const auto& context) { return ops::Keep(context, request); });
  if (const auto point = s.checker.PointOf(snapshot); done && !request.release && point) {
    s.checker.OnPin(*point, snapshot.FirstName());
  }
  return true;
}

bool Accept(Scene& s) {
  const catalog::Inventory* inventory = s.checker.inventory();
  if (inventory == nullptr || !catalog::FindAlarm(*inventory).has_value()) return false;
  if (s.checker.IsOfStranger(inventory->timelines.back())) return false;
  s.world.site.cluster.ReplaceCorruptMembers();
  s.checker.OnAccept();
  OnKeeper(AnyKeeper(s), [](const auto& context) { return ops::Accept(context); });
  return true;
}

// The checker has compared restores with the model, so the new cluster gets the model's keys.
bool RestoreByKeeper(Scene& s) {
  if (s.checker.points().empty()) return false;
  const auto& [point, timeline] = AnyOf(s, s.checker.points());
  const ops::Context context = s.world.recovery.context();
  const auto backups = ops::OpenBackups(context);
  if (!backups.ok()) return false;
  const auto found = ops::FindPoint(context, *backups, point.revision, timeline);
  if (!found.ok()) return false;

  const restore::Plan plan = ops::PlanFor(context, *backups, *found);
  const uint64_t cluster_id = s.random.Next();
  s.world.site.cluster.RestoreByKeeper(point.era, point.revision, cluster_id, plan.safe_revision,
                                       catalog::RestoreMark(cluster_id, plan.replaces));
  return true;
}

constexpr Fault kFaults[] = {
    {"store: down", 3, FailStore<&StoreFaults::down>},
    {"store: slow", 1, FailStore<&StoreFaults::slow>},
    {"store: full", 2, FailStore<&StoreFaults::full>},
    {"store: nearly full", 2, LimitStore, In::kWide},
    {"store: listing late", 2, FailStore<&StoreFaults::late>},
    {"store: acknowledging without storing", 2, FailStore<&StoreFaults::lying>},
    {"store: emptied", 1, EmptyStore},
    {"store: swapped", 1, SwapStores},
    {"store: object flipped", 3, DamageObject<true>},
    {"store: object removed", 3, DamageObject<false>},
    {"keeper: killed at any step", 6, KillKeeper},
    {"keeper: stopped", 2, StopKeeper},
    {"keeper: state directory lost", 1, LoseState},
    {"keeper: state directory full", 2, FillState},
    {"keeper: state directory nearly full", 1, LeaveLittleRoom, In::kWide},
    {"keeper: state directory rolled back", 2, RollBackState},
    {"keeper: keys rotated", 1, RotateKeys},
    {"keeper: clock stepped", 1, StepClock},
    {"keeper: drills failing", 1, FailDrills},
    {"cluster: member down", 1, AfflictMember<Condition::kDown>},
    {"cluster: member partitioned", 2, AfflictMember<Condition::kPartitioned>},
    {"cluster: member lagging", 2, AfflictMember<Condition::kLagging>},
    {"cluster: member a learner", 1, AfflictMember<Condition::kLearner>},
    {"cluster: member diverged", 2, CorruptMember},
    {"cluster: compaction overtaking the archive", 2, OvertakeArchive},
    {"cluster: quorum lost", 2, LoseQuorum},
    {"cluster: member removed", 2, RemoveMember, In::kWide},
    {"cluster: first member wiped", 3, WipeFirstMember, In::kWide},
    {"cluster: keys that expire", 3, ToggleExpiringKeys, In::kWide},
    {"cluster: a rehearsal's copy backed up", 1, Rehearse, In::kWide},
    {"cluster: wiped", 1, WipeCluster},
    {"cluster: restored by other means", 1, RestoreByOtherMeans},
    {"cluster: idle for days", 1, IdleForDays},
    {"operator: backup", 3, Backup},
    {"operator: encryption key rotated", 4, RotateEncryptionKey, In::kWithBundles},
    {"operator: encryption key rotated, and backup", 4, RotateAndBackUp, In::kWithBundles},
    {"operator: prune", 3, Prune},
    {"operator: copy", 2, Copy},
    {"operator: repair", 2, Repair},
    {"operator: verify", 2, Verify},
    {"operator: pin or release", 3, PinOrRelease},
    {"operator: accept", 4, Accept},
    {"operator: restore", 1, RestoreByKeeper},
};

void RunRemedy(Scene& s, Machine& keeper, catalog::Remedy remedy) {
  using enum catalog::Remedy;
  switch (remedy) {
    case kAccept:
      s.checker.OnAccept();
      OnKeeper(keeper, [](const auto& context) { return ops::Accept(context); });
      break;
    case kAcknowledge:
      OnKeeper(keeper,
               [](const auto& context) { return ops::Verify(context, {.acknowledge = true}); });
      break;
    case kVerify:
      OnKeeper(keeper, [](const auto& context) { return ops::Verify(context, {.percent = 100}); });
      break;
    case kCopy:
      OnKeeper(keeper, [](const auto& context) { return ops::Copy(context, {}); });
      break;
    case kRepair:
      OnKeeper(keeper, [](const auto& context) { return ops::Repair(context); });
      break;
    case kBackup:
      if (keeper.daemon() != nullptr) keeper.daemon()->RequestSnapshot("the operator ran `backup`");
      break;
    case kTakeBundle:
      if (keeper.daemon() != nullptr)
        OnKeeper(keeper, [&](const auto&) { return keeper.daemon()->TakeBundle(); });
      break;
    case kDrill:
      keeper.Drill();
      keeper.Recover();
      s.world.Tick(keeper.config.clusters.front().drill.every);
      break;
    case kRetire:
      OnKeeper(keeper, [](const auto& context) { return ops::Retire(context, ""); });
      break;
    case kCheck:    // changes nothing
    case kStatus:   // changes nothing
    case kRecover:  // the members are running
      break;
  }
}

}  // namespace

std::span<const Fault> AllFaults() { return kFaults; }

void EndFaults(Scene& s, uint64_t one_in) {
  Site& site = s.world.site;
  const auto ends = [&] { return s.random.OneIn(one_in); };
  for (const auto& bucket : site.buckets) {
    if (ends()) bucket->faults = {};
  }
  // A wiped member is removed, added as a learner and promoted, once the others are back.
  for (int round = 0; round < (one_in == 1 ? 4 : 1); ++round) {
    for (size_t i = 0; i < ModelCluster::kMembers; ++i) {
      if (site.cluster.member(i).condition == Condition::kUp || !ends()) continue;
      site.cluster.SetCondition(i, Condition::kUp);
      ReplaceMissingMember(s, i);
    }
  }
  if (ends()) site.drills_pass = true;
  for (const auto& keeper : s.world.keepers) {
    if (ends()) keeper->clock.shift = {};
    if (ends()) keeper->disk().SetCapacity(kUnlimitedDisk);
    if (ends()) keeper->Disarm();
    if (ends() || ends()) keeper->StartDaemon();  // NOLINT(misc-redundant-expression): two draws
  }
}

void FollowRemedy(Scene& s, Machine& keeper, const catalog::Risk& risk) {
  using enum catalog::RiskKind;
  if (risk.kind == kRecipientsDiffer) s.world.ShareRecoveryRecipient();
  if (risk.kind == kSnapshotDistrusted || risk.kind == kMembersDisagree)
    s.world.site.cluster.ReplaceCorruptMembers();
  // The clocks are right again, so the advice is to wait: for longer than any step.
  if (risk.kind == kClockChanged || risk.kind == kRecordInFuture) IdleForDays(s);
  for (const catalog::Remedy remedy : risk.remedies) RunRemedy(s, keeper, remedy);
}

}  // namespace keeper_sim
