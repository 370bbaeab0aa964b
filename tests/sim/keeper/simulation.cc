#include "simulation.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdio>
#include <set>
#include <utility>

#include "base/log.h"
#include "base/sha256.h"
#include "base/status.h"
#include "faults.h"
#include "ops/decide.h"
#include "ops/status.h"

namespace keeper_sim {
namespace {

using std::chrono::seconds;

constexpr char kSeveralKeepers[] = "keeper: two or three at once";
constexpr char kOwnDisks[] = "keeper: a disk of its own beside a shared store";
constexpr char kOwnIdentities[] = "keeper: an identity of its own";
constexpr char kOwnRecovery[] = "keeper: a recovery identity of its own";
constexpr char kVerifies[] = "keeper: scheduled verification";
constexpr char kSmallSpool[] = "keeper: a small spool";
// A remedy may bring another risk to light: a snapshot raises an alarm, or a copy finds damage.
constexpr int kRepairRounds = 4;
constexpr size_t kFavouredWeight = 40;
constexpr base::Duration kCompactEvery = std::chrono::minutes(5);

Shape DrawShape(uint64_t seed, const RunOptions& options, base::Random& random) {
  const bool wide = options.wide;
  Shape shape{.wide = wide, .offsite = options.offsite};
  shape.keepers = random.OneIn(3) || options.offsite ? 2 + random.Below(2) : 1;
  shape.stores = random.OneIn(3) ? 1 : 2;
  shape.archive = !random.OneIn(6);
  shape.stores_have_clocks = random.OneIn(2);
  if (random.OneIn(5)) shape.spool_bytes = 8 << 10;
  if (!wide) return shape;

  shape.grown = random.OneIn(4);
  shape.local_endpoints = shape.keepers == ModelCluster::kMembers && random.OneIn(2);
  shape.own_disks = shape.keepers > 1 && random.OneIn(2);
  if (shape.own_disks) shape.stores = 1 + shape.keepers;
  shape.own_identities = shape.keepers > 1 && random.OneIn(3);
  shape.verifies = random.OneIn(3);
  shape.own_recovery = shape.own_identities && seed % 2 == 1;
  shape.bundles = seed % 3 == 0;

  // Few seeds have a world in which these bugs can show.
  const Plant sought = options.looking_for != nullptr ? options.looking_for->plant : Plant::kNone;
  if (sought == Plant::kScheduledBundles) shape.bundles = true;
  if (sought == Plant::kBelieveDates) shape.one_clock_step = true;
  if (sought == Plant::kIgnoreRecipients) {
    shape.keepers = std::max<size_t>(2, shape.keepers);
    shape.stores = 1;
    shape.own_disks = false;
    shape.own_identities = shape.own_recovery = true;
  }
  return shape;
}

class Simulation {
 public:
  Simulation(uint64_t seed, const RunOptions& options)
      : options_(options),
        random_(seed),
        world_(seed, DrawShape(seed, options, random_), options.plant),
        checker_(world_, seed + 1, options.thorough),
        scene_{world_, checker_, random_} {
    // Each seed has only some kinds of faults, so that none is always masked by another.
    const uint64_t share = 1 + random_.Below(3);
    for (const Fault& fault : AllFaults()) {
      if (fault.in == In::kWide && !options.wide) continue;
      if (fault.in == In::kWithBundles && !world_.shape().bundles) continue;
      const bool always = fault.name.starts_with("operator");
      if (options.looking_for != nullptr &&
          std::ranges::count(options.looking_for->favoured, fault.name) > 0) {
        enabled_.insert(enabled_.end(), kFavouredWeight, &fault);
      }
      if (random_.Below(4) >= share && !always) continue;
      enabled_.insert(enabled_.end(), static_cast<size_t>(fault.weight), &fault);
    }
  }

  Outcome Run() {
    const Shape& shape = world_.shape();
    Trace(fmt::format("{} keepers, {} stores, archive {}, store clocks {}, spool {}", shape.keepers,
                      shape.stores, shape.archive, shape.stores_have_clocks, shape.spool_bytes));
    Trace(fmt::format("grown {}, local endpoints {}, own disks {}, own identities {}, verifies {}",
                      shape.grown, shape.local_endpoints, shape.own_disks, shape.own_identities,
                      shape.verifies));
    Trace(fmt::format("own recovery {}, bundles {}", shape.own_recovery, shape.bundles));
    if (shape.own_recovery) ++outcome_.drawn[kOwnRecovery];
    if (shape.own_disks) ++outcome_.drawn[kOwnDisks];
    if (shape.own_identities) ++outcome_.drawn[kOwnIdentities];
    if (shape.verifies) ++outcome_.drawn[kVerifies];
    if (shape.keepers > 1) ++outcome_.drawn[kSeveralKeepers];
    if (shape.spool_bytes < Shape().spool_bytes) ++outcome_.drawn[kSmallSpool];
    WriteSome(8);
    for (const auto& keeper : world_.keepers) keeper->StartDaemon();

    for (int step = 0; step < options_.steps && !Failed(); ++step) Step();
    const bool needs_ending =
        options_.looking_for == nullptr || options_.looking_for->guarantee == 9;
    if (!Failed() && needs_ending) ExpectRecovery();
    if (!Failed()) checker_.RestoreEveryPoint();
    Failed();
    outcome_.probes = checker_.probes();
    outcome_.digest = Digest();
    return outcome_;
  }

 private:
  void Trace(const std::string& text) const {
    if (!options_.verbose) return;
    const ModelCluster& cluster = world_.site.cluster;
    fmt::print(stderr, "== {:.1f} s, era {}, revision {}: {}\n",
               std::chrono::duration<double>(world_.site.time.Monotonic()).count(), cluster.era(),
               cluster.committed().revision, text);
  }

  bool Failed() {
    for (const Violation& violation : checker_.violations()) {
      if (options_.looking_for != nullptr && violation.guarantee != options_.looking_for->guarantee)
        continue;
      outcome_.violation = violation;
      return true;
    }
    return false;
  }

  void WriteSome(uint64_t bound) {
    for (uint64_t left = random_.Below(bound); left > 0; --left) world_.site.cluster.Write();
  }

  // At the revision that the cluster had the time before.
  void CompactAsKubernetesDoes() {
    const base::Duration now = world_.site.time.Monotonic();
    if (now < compact_at_) return;
    ModelCluster& cluster = world_.site.cluster;
    const Point before =
        std::exchange(compact_next_, {cluster.era(), cluster.committed().revision});
    if (before.era == cluster.era()) cluster.Compact(before.revision);
    compact_at_ = now + kCompactEvery;
  }

  // Long enough for keepers to see each other's work.
  void WriteSteadily() {
    for (int i = 0; i < 20; ++i) {
      world_.site.cluster.Write();
      world_.Tick(std::chrono::milliseconds(500));
    }
    for (const auto& keeper : world_.keepers) {
      if (keeper->daemon() != nullptr && keeper->daemon()->report().state.stands_by)
        checker_.Probe("keepers that stand by");
    }
  }

  void Step() {
    if (!random_.OneIn(5)) {
      const Fault& fault = *enabled_[random_.Below(enabled_.size())];
      Trace(std::string(fault.name));
      if (fault.name.starts_with("store")) checker_.OnStoreFault();
      if (fault.apply(scene_)) ++outcome_.drawn[std::string(fault.name)];
      // Before the daemons can make up for it.
      if (random_.OneIn(3)) checker_.AfterStep();
    }

    WriteSome(3);
    world_.Tick(seconds(1 + random_.Below(40)));
    if (random_.OneIn(2)) world_.Tick(kSegmentEvery);
    if (options_.offsite && random_.OneIn(8)) WriteSteadily();
    ModelCluster& cluster = world_.site.cluster;
    if (random_.OneIn(8)) cluster.Compact(cluster.committed().revision - 3);
    if (options_.wide) CompactAsKubernetesDoes();
    if (options_.plant == Plant::kSelfAccept) {
      ops::Accept(world_.keepers.front()->context()).IgnoreError();  // as that bug would
      world_.keepers.front()->Recover();
    }
    checker_.AfterStep();

    if (random_.OneIn(6)) {
      const size_t keeper = random_.Below(world_.keepers.size());
      scene_.old_states[keeper] = world_.keepers[keeper]->CopyState();
    }
    EndFaults(scene_, 4);
  }

  void PassTwoSnapshotIntervals() {
    for (int i = 0; i < 4; ++i) {
      WriteSome(2);
      world_.Tick(kSnapshotEvery / 2 - kSegmentEvery - seconds(1));
      world_.Tick(kSegmentEvery);
    }
    checker_.AfterStep();
  }

  // The risks that `status` prints on each machine. With `follow`, the operator acts on them.
  std::vector<std::string> Risks(bool follow) {
    std::vector<std::string> risks;
    for (Machine* keeper : world_.KeepersToAsk()) {
      const auto status = ops::Status(keeper->context());
      if (!status.ok()) {
        risks.emplace_back(base::Message(status.status()));
        continue;
      }
      for (const catalog::Risk& risk : status->verdict.risks) {
        risks.push_back(risk.Sentence());
        if (!follow) continue;
        Trace("the operator acts on: " + risks.back());
        checker_.Probe("remedies followed");
        FollowRemedy(scene_, *keeper, risk);
      }
    }
    return risks;
  }

  void ExpectRecovery() {
    EndFaults(scene_, 1);
    if (world_.shape().stores > 1 && random_.OneIn(3)) {
      Trace("all faults end, but store 0 is down");
      world_.site.buckets[0]->faults.down = true;
      checker_.OnStoreFault();
      world_.site.cluster.Write();
      const int64_t revision = world_.site.cluster.committed().revision;
      PassTwoSnapshotIntervals();
      checker_.ExpectStoreHas(1, revision);
      EndFaults(scene_, 1);
    }

    Trace("all faults end");
    PassTwoSnapshotIntervals();
    checker_.ExpectOwnTimelineIsCurrent();
    for (int round = 0; round < kRepairRounds && !Risks(/*follow=*/true).empty(); ++round) {
      world_.Tick(kSegmentEvery);
      world_.Tick(kSegmentEvery);
      checker_.AfterStep();
    }
    if (const std::vector<std::string> risks = Risks(/*follow=*/false); !risks.empty()) {
      return checker_.Fail(
          9, fmt::format("the advice of `status` does not help: {}", fmt::join(risks, "; ")));
    }

    if (world_.shape().own_disks) checker_.ExpectPruneFreesEachDisk();

    std::set<catalog::Timeline> timelines;
    for (const auto& keeper : world_.keepers) {
      if (keeper->daemon() == nullptr) return checker_.Fail(9, "a daemon does not start");
      timelines.insert(keeper->daemon()->report().state.timeline);
    }
    if (timelines.size() > 1) checker_.Fail(7, "the keepers do not agree on the timeline");
  }

  std::string Digest() const {
    std::string all = base::DurationText(world_.site.time.Monotonic());
    for (const auto& bucket : world_.site.buckets) {
      for (const stores::ObjectInfo& object : bucket->List()) {
        all += fmt::format("\n{} {}", object.name, object.bytes);
      }
    }
    if (options_.verbose) fmt::print(stderr, "== the stores at {}\n", all);
    return base::DigestToHex(base::Sha256(all));
  }

  const RunOptions options_;
  base::SeededRandom random_;
  World world_;
  Checker checker_;
  Scene scene_;
  std::vector<const Fault*> enabled_;  // each as often as its weight
  base::Duration compact_at_{0};
  Point compact_next_;
  Outcome outcome_;
};

}  // namespace

Outcome RunSeed(uint64_t seed, const RunOptions& options) {
  return Simulation(seed, options).Run();
}

std::vector<std::string> FaultNames(bool wide) {
  std::vector<std::string> names = {kSeveralKeepers, kSmallSpool};
  if (wide) names.insert(names.end(), {kOwnDisks, kOwnIdentities, kOwnRecovery, kVerifies});
  for (const Fault& fault : AllFaults()) {
    if (wide || fault.in == In::kAll) names.emplace_back(fault.name);
  }
  std::ranges::sort(names);
  return names;
}

}  // namespace keeper_sim
