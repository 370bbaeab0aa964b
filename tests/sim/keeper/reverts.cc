#include "reverts.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <memory>
#include <string_view>
#include <utility>

#include "base/log.h"
#include "catalog/timetable.h"
#include "ops/backup.h"
#include "ops/decide.h"
#include "ops/prune.h"
#include "past_checker.h"

namespace keeper_sim {
namespace {

constexpr base::Duration kOneSecond = std::chrono::seconds(1);

Shape ShapeOfReverts(base::Random& random) {
  Shape shape{.keepers = 1 + random.Below(3), .stores = 1};
  shape.archive = !random.OneIn(8);
  shape.grown = random.OneIn(2);  // it stays alone
  return shape;
}

class Reverts {
 public:
  struct Step {
    std::string_view name;
    uint64_t weight;
    bool (Reverts::*apply)();  // false: it does not apply to the world as it is
  };
  static const std::array<Step, 16> kSteps;

  Reverts(uint64_t seed, const RunOptions& options)
      : options_(options),
        random_(seed),
        world_(seed, ShapeOfReverts(random_), options.plant),
        checker_(world_, seed + 1),
        cluster_(world_.site.cluster),
        pattern_(random_.Next() | 1),
        own_keepers_(world_.keepers.size()) {
    cluster_.RepeatWrites(pattern_);
    checker_.histories.push_back({.cluster = &cluster_});
    if (random_.OneIn(4)) SetIdentityFile("");
  }

  Outcome Run() {
    Trace(fmt::format("{} keepers, archive {}, one member {}, identity {}", own_keepers_,
                      world_.shape().archive, world_.shape().grown, HaveIdentity()));
    Write(cluster_, 3 + random_.Below(6));
    for (const auto& keeper : world_.keepers) keeper->StartDaemon();
    Pass(kOneSecond);
    TakeImage();
    for (int i = 0; i < options_.steps && !checker_.violation.has_value(); ++i) {
      Apply(DrawStep());
      Work();
      if (random_.OneIn(8)) checker_.Ask(1);
    }
    if (random_.OneIn(2) && !checker_.violation.has_value()) FlapAndDie();
    if (!checker_.violation.has_value()) checker_.Ask(options_.thorough ? 50 : 5);
    if (!checker_.violation.has_value()) Heal();
    outcome_.violation = checker_.violation;
    outcome_.probes = checker_.probes;
    outcome_.digest =
        fmt::format("{} {}", world_.site.time.Monotonic().count(), store().UsedBytes());
    return outcome_;
  }

 private:
  struct Saved {
    Image image;
    Machine::State first_keeper;
  };

  Bucket& store() { return *world_.site.buckets.front(); }
  Machine& AnyKeeper() { return *world_.keepers[random_.Below(own_keepers_)]; }
  const Saved& AnyImage() { return images_[random_.Below(images_.size())]; }

  // Without it they cannot read the digests inside of segments and snapshots.
  bool HaveIdentity() const {
    return !world_.keepers.front()->config.encryption.identity_file.empty();
  }
  void SetIdentityFile(const std::string& path) {
    for (const auto& keeper : world_.keepers) {
      keeper->StopDaemon();
      keeper->config.encryption.identity_file = path;
    }
  }

  void Trace(std::string_view text) const {
    if (!options_.verbose) return;
    fmt::print(stderr, "== {}, history {}, revision {}, compacted {}: {}\n",
               catalog::TimeText(world_.site.time.Wall()), checker_.histories.size() - 1,
               cluster_.committed().revision, cluster_.committed().compacted, text);
  }

  const Step& DrawStep() {
    while (true) {
      const Step& step = kSteps[random_.Below(kSteps.size())];
      if (random_.Below(4) < step.weight) return step;
    }
  }
  void Apply(const Step& step) {
    Trace(step.name);
    if ((this->*step.apply)()) ++outcome_.drawn[std::string(step.name)];
  }

  static void Write(ModelCluster& cluster, uint64_t count) {
    for (; count > 0; --count) cluster.Write();
  }
  void Pass(base::Duration time) {
    world_.Tick(time);
    world_.site.time.Advance(std::chrono::milliseconds(10));
  }
  // Writes come, and a quiet time follows.
  void Work() {
    Write(cluster_, random_.Below(4));
    if (clone_ != nullptr) Write(*clone_, random_.Below(4));
    Pass(kOneSecond * (1 + random_.Below(20)));
    const auto revisions = [this] {
      return cluster_.committed().revision + (clone_ != nullptr ? clone_->committed().revision : 0);
    };
    const int64_t before = revisions();
    Pass(random_.OneIn(2) ? kSegmentEvery : kOneSecond);
    if (revisions() == before) checker_.NoteMoment();
    world_.site.time.Advance(kOneSecond);
  }

  void SetMembers(Condition condition) {
    for (size_t i = 0; i < ModelCluster::kMembers; ++i) cluster_.SetCondition(i, condition);
  }

  void Replace(const Image& image, bool keeps_raft_log) {
    const Replica old = cluster_.committed();
    world_.site.time.Advance(kOneSecond);
    const catalog::Time now = world_.site.time.Wall();
    for (History& history : checker_.histories) {
      if (history.writer.empty()) history.ended = std::min(history.ended, now);
    }
    cluster_.Boot(image);
    checker_.histories.push_back({.cluster = &cluster_, .era = cluster_.era(), .began = now});
    if (!keeps_raft_log) cluster_.SetRaftIndex(3);
    world_.site.time.Advance(kOneSecond);
    if (random_.OneIn(4)) return;
    // It outgrows the old revision and raft index before a keeper looks.
    highest_index_ = std::max(highest_index_, old.raft_index) + 100;
    cluster_.SetRaftIndex(highest_index_);
    if (random_.OneIn(4)) return;
    const int64_t behind = std::max<int64_t>(0, old.revision - cluster_.committed().revision);
    Write(cluster_, static_cast<uint64_t>(behind) + random_.Below(4));
    if (random_.OneIn(4)) Compact();
  }

  bool TakeImage() {
    images_.push_back({cluster_.TakeImage(), world_.keepers.front()->CopyState()});
    return true;
  }
  bool RevertDisks() {
    Replace(AnyImage().image, /*keeps_raft_log=*/true);
    return true;
  }
  bool RevertMachine() {
    const Saved& saved = AnyImage();
    world_.keepers.front()->ReplaceState(saved.first_keeper);
    Replace(saved.image, /*keeps_raft_log=*/true);
    world_.keepers.front()->StartDaemon();
    return true;
  }
  bool RestoreByAnotherTool() {
    Replace(AnyImage().image, /*keeps_raft_log=*/false);
    return true;
  }
  // One keeper has the old history only in its spool, and another goes on with the new one.
  bool RevertBehindSpool() {
    if (own_keepers_ < 2) return false;
    for (size_t i = 1; i < own_keepers_; ++i) world_.keepers[i]->StopDaemon();
    Machine& first = *world_.keepers.front();
    first.StartDaemon();
    Work();
    TakeImage();
    store().faults.down = true;
    for (uint64_t left = 1 + random_.Below(3); left > 0; --left) Work();
    first.Kill();
    store().faults.down = false;
    Replace(images_.back().image, /*keeps_raft_log=*/true);
    world_.keepers.back()->StartDaemon();
    for (uint64_t left = 1 + random_.Below(3); left > 0; --left) Work();
    if (random_.OneIn(2)) Compact();
    first.StartDaemon();
    return true;
  }
  // With the store in reach. A second call deletes it.
  bool ToggleClone() {
    if (clone_ != nullptr) {
      world_.keepers.back()->Kill();
      world_.keepers.pop_back();
      std::ranges::find(checker_.histories, clone_, &History::cluster)->ended =
          world_.site.time.Wall();
      clone_ = nullptr;
      return true;
    }
    clone_ = clones_.emplace_back(std::make_unique<ModelCluster>(world_.site.time, random_.Next()))
                 .get();
    clone_->RepeatWrites(pattern_);
    clone_->Boot(AnyImage().image);
    Machine& keeper = *world_.keepers.emplace_back(world_.RehearsalMachine(*clone_));
    checker_.histories.push_back({.cluster = clone_,
                                  .era = clone_->era(),
                                  .began = world_.site.time.Wall(),
                                  .writer = repository::WriterId(keeper.env(), kStateDir).value()});
    keeper.StartDaemon();
    return true;
  }
  bool Compact() {
    cluster_.Compact(cluster_.committed().revision - static_cast<int64_t>(random_.Below(3)));
    return true;
  }
  // The next run's read stops in the middle, until this is drawn again.
  bool ToggleSlowReads() {
    cluster_.pages_left =
        cluster_.pages_left.has_value() ? std::nullopt : std::optional(random_.Below(3));
    if (cluster_.pages_left.has_value()) Flap();
    return true;
  }
  bool Flap() {
    SetMembers(Condition::kDown);
    Pass(kOneSecond);
    SetMembers(Condition::kUp);
    return true;
  }
  bool ToggleStore() {
    store().faults.down = !store().faults.down && random_.OneIn(2);
    return true;
  }
  bool StopKeeper() {
    Machine& keeper = AnyKeeper();
    random_.OneIn(2) ? keeper.StopDaemon() : keeper.Kill();
    return true;
  }
  bool StartKeeper() {
    AnyKeeper().StartDaemon();
    return true;
  }
  bool LoseKeepersState() {
    Machine& keeper = AnyKeeper();
    keeper.ReplaceState({});
    keeper.StartDaemon();
    return true;
  }
  bool Backup() {
    Machine& keeper = AnyKeeper();
    if (keeper.daemon() != nullptr) return false;
    const auto result = ops::Backup(keeper.context(), {});
    LOG_DEBUG("backup ended", {"status", result.ok() ? result->outcome : result.status()});
    return true;
  }
  bool Prune() {
    const auto result = ops::Prune(AnyKeeper().context(), {.execute = true});
    LOG_DEBUG("prune ended", {"status", result.ok() ? result->outcome : result.status()});
    return result.ok();
  }
  bool Accept() {
    const auto result = ops::Accept(AnyKeeper().context());
    return result.ok() && !result->accepted.empty();
  }

  void FlapAndDie() {
    Trace("the cluster flaps, and dies");
    cluster_.pages_left = 0;
    for (int i = 0; i < 2; ++i) {
      Flap();
      Work();
    }
    SetMembers(Condition::kDown);
    Pass(kSegmentEvery);
  }

  void Heal() {
    Trace("all is well");
    if (clone_ != nullptr) ToggleClone();
    SetMembers(Condition::kUp);
    cluster_.pages_left.reset();
    store().faults = {};
    // A clone's timeline counts as gone after three minutes.
    for (int round = 0; round < (clones_.empty() ? 4 : 8); ++round) {
      // Only a keeper that can read both histories gives the running one a timeline of its own.
      if (round == 2 && !HaveIdentity()) SetIdentityFile(identity_file_);
      for (const auto& keeper : world_.keepers) keeper->StartDaemon();
      Write(cluster_, 1);
      Pass(kSegmentEvery * 4);
      if (round >= 2) Accept();
    }
    // A snapshot may bring a write of its own.
    for (int64_t revision = 0; revision != cluster_.committed().revision;) {
      revision = cluster_.committed().revision;
      Pass(world_.shape().archive ? kSegmentEvery : kSnapshotEvery);
      Pass(kSegmentEvery);
    }
    Accept();
    checker_.ExpectAllProven();
    if (!checker_.violation.has_value()) checker_.Ask(3);
  }

  const RunOptions options_;
  base::SeededRandom random_;
  std::vector<std::unique_ptr<ModelCluster>> clones_;  // outlive their keepers
  World world_;
  PastChecker checker_;
  ModelCluster& cluster_;
  const uint64_t pattern_;
  const size_t own_keepers_;  // a clone's keeper follows them
  const std::string identity_file_ = world_.keepers.front()->config.encryption.identity_file;
  ModelCluster* clone_ = nullptr;
  std::vector<Saved> images_;
  uint64_t highest_index_ = 0;
  Outcome outcome_;
};

const std::array<Reverts::Step, 16> Reverts::kSteps = {{
    {"cluster: copied", 4, &Reverts::TakeImage},
    {"cluster: disks reverted", 2, &Reverts::RevertDisks},
    {"cluster: reverted with a keeper's machine", 1, &Reverts::RevertMachine},
    {"cluster: restored by another tool", 1, &Reverts::RestoreByAnotherTool},
    {"cluster: reverted behind a spool", 2, &Reverts::RevertBehindSpool},
    {"cluster: a clone starts or is deleted", 1, &Reverts::ToggleClone},
    {"cluster: compacted", 3, &Reverts::Compact},
    {"cluster: reads hang or resume", 2, &Reverts::ToggleSlowReads},
    {"cluster: flapping", 2, &Reverts::Flap},
    {"store: down or back", 3, &Reverts::ToggleStore},
    {"keeper: stopped or killed", 3, &Reverts::StopKeeper},
    {"keeper: started", 4, &Reverts::StartKeeper},
    {"keeper: state directory lost", 1, &Reverts::LoseKeepersState},
    {"operator: backup", 2, &Reverts::Backup},
    {"operator: prune", 1, &Reverts::Prune},
    {"operator: accept", 3, &Reverts::Accept},
}};

}  // namespace

Outcome RunReverts(uint64_t seed, const RunOptions& options) {
  return Reverts(seed, options).Run();
}

std::vector<std::string> RevertStepNames() {
  std::vector<std::string> names;
  names.reserve(Reverts::kSteps.size());
  for (const Reverts::Step& step : Reverts::kSteps) names.emplace_back(step.name);
  return names;
}

}  // namespace keeper_sim
