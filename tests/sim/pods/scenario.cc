#include "sim/pods/scenario.h"

#include <algorithm>
#include <array>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "sim/cluster.h"
#include "sim/pods/checker.h"
#include "sim/pods/pod_machine.h"

namespace sim {
namespace {

// Two pods in turn may use their whole grace period.
constexpr Duration kSettleTimeMax = seconds(180);
constexpr int kAdvisedStepsMax = 8;

class PodScenario {
 public:
  PodScenario(uint64_t seed, Breakage breakage, bool trace)
      : world_(seed, trace), cluster_(world_, /*founders=*/0, breakage) {
    // As the chart has them.
    cluster_.options().pre_vote = cluster_.options().initial_election_tick_advance = true;
    cluster_.options().max_learners = 1;
    for (int ordinal = 0; ordinal < kPods; ++ordinal) {
      auto pod = std::make_unique<PodMachine>(cluster_, outside_, checker_, ordinal);
      outside_.pods.push_back(pod.get());
      cluster_.Add(std::move(pod));
    }
    outside_.has_keeper = !world_.OneIn(3);
    outside_.has_password = world_.OneIn(3);
    Repeat(milliseconds(300), [this] { Reconcile(); });
    Repeat(seconds(1), [this] {
      if (!writers_rest_) checker_.Write(AnyPod());
    });
    Repeat(seconds(2), [this] { checker_.Read(AnyPod()); });
    Repeat(seconds(2), [this] {
      if (is_person_eager_) FollowAdvice();
    });
    Repeat(seconds(6), [this] {
      for (PodMachine* const pod : outside_.pods) checker_.BackUp(*pod);
    });
  }

  void RunOrderly() {
    for (const int replicas : {1, 3, 5, 3, 1, 0, 3}) {
      Scale(replicas);
      Settle(/*with_person=*/false);
    }
    RestartAll();
    Settle(/*with_person=*/false);
    if (!world_.failed()) PutBackOldCopies();
    if (!world_.failed()) CutOffFromLeader(/*joins=*/world_.OneIn(2));
  }

  void RunFaults() {
    MaybeRunOtherCluster();
    Scale(DrawReplicas());
    if (!world_.OneIn(4)) Settle(/*with_person=*/false);
    for (uint64_t rounds = 1 + world_.Below(3); rounds > 0; --rounds) {
      outside_.is_faulty = !world_.OneIn(4);
      is_person_eager_ = world_.OneIn(3);
      const Duration pause_max = milliseconds(400 << world_.Below(5));
      for (uint64_t events = 1 + world_.Below(10); events > 0; --events) {
        DrawEvent();
        world_.RunFor(world_.Between({}, pause_max));
      }
      EndFaults();
      if (outside_.replicas == 0) Scale(DrawReplicas());
      Settle(/*with_person=*/true);
    }
    if (world_.counters()[Count::kAdvisedSteps] == 0) world_.Note(Count::kUnaidedRecoveries);
  }

  World& world() { return world_; }

 private:
  void Repeat(Duration pause_max, const std::function<void()>& step) {
    world_.After(world_.Between({}, pause_max), [this, pause_max, step] {
      step();
      Repeat(pause_max, step);
    });
  }

  PodMachine& Pod(int ordinal) { return *outside_.pods.at(static_cast<size_t>(ordinal)); }
  // Mostly one within the replicas.
  PodMachine& AnyPod() {
    const int bound = outside_.replicas == 0 || world_.OneIn(4) ? kPods : outside_.replicas;
    return *outside_.pods[world_.Below(static_cast<uint64_t>(bound))];
  }
  int DrawReplicas() { return world_.OneIn(3) ? 3 : 1 + static_cast<int>(world_.Below(kPods)); }
  Duration DrawEnd() { return world_.now() + world_.Between(milliseconds(200), seconds(15)); }

  // --- Kubernetes ---

  // The controller of a StatefulSet with podManagementPolicy: Parallel.
  void Reconcile() {
    const int replicas = outside_.is_deleted ? 0 : outside_.replicas;
    for (PodMachine* const pod : outside_.pods) {
      if (pod->ordinal() >= replicas) {
        pod->Delete();
      } else if (!pod->exists()) {
        const bool stays_pending = outside_.is_faulty && world_.OneIn(6);
        pod->Create(world_.Between({}, seconds(stays_pending ? 20 : 1)));
      }
    }
    for (int ordinal = replicas - 1; ordinal >= 0; --ordinal) {
      PodMachine& pod = Pod(ordinal);
      if (pod.revision() != outside_.revision) return pod.Delete();
      if (!pod.ServesClients() || pod.process()->member().leader() == 0) return;
    }
  }

  void Scale(int replicas) {
    world_.Trace("--- {} replicas", replicas);
    world_.Note(Count::kScalings);
    outside_.replicas = replicas;
  }

  void RestartAll() {
    world_.Trace("--- a rolling restart");
    world_.Note(Count::kRollingRestarts);
    ++outside_.revision;
    outside_.has_password |= world_.OneIn(4);
  }

  void DeleteNamespace() {
    world_.Trace("--- the namespace is deleted");
    world_.Note(Count::kDeletedNamespaces);
    outside_.is_deleted = true;
    for (PodMachine* const pod : outside_.pods) pod->DeleteWithClaim();
    const auto is_empty = [this] {
      return std::ranges::none_of(outside_.pods, &PodMachine::exists);
    };
    if (!world_.RunUntil(is_empty, kSettleTimeMax)) world_.Fail("P4: a deleted pod does not end");
    world_.RunFor(seconds(2));  // no call is under way any more
    outside_.record.reset();
    outside_.is_deleted = false;
    checker_.AllowEmptyStart();
    MaybeRunOtherCluster();
    Scale(DrawReplicas());
  }

  void MaybeRunOtherCluster() {
    if (outside_.has_keeper && world_.OneIn(6)) outside_.other_cluster_lives_until = DrawEnd();
  }

  // --- faults ---

  void DrawEvent() {
    PodMachine& pod = AnyPod();
    switch (world_.Below(21)) {
      case 0:
      case 1:
      case 2:
      case 3:
        return Scale(world_.OneIn(6) ? 0 : DrawReplicas());
      case 4:
        return RestartAll();
      case 5:
        return pod.Delete();
      case 6:
        return pod.DeleteWithClaim();
      case 7:
      case 8:
        return pod.LoseVolume();
      case 9:
        return ForSome(&PodMachine::LoseVolume);
      case 10:
        for (PodMachine* const each : outside_.pods) each->LoseVolume();
        return;
      case 11:
        return world_.OneIn(2) ? DeleteNamespace() : ForSome(&PodMachine::Delete);
      case 12:
        return pod.Kill(/*power_cut=*/world_.OneIn(2));
      case 13:
        return ForSome(&PodMachine::DieSoon);
      case 14:
      case 15:
        return Partition();
      case 16:
        world_.Trace("--- the API server is out of reach");
        (world_.OneIn(2) ? outside_.api_down_until : pod.cut_from_api_until) = DrawEnd();
        return;
      case 17:
        world_.Trace("--- a name is stale, and the bucket or the Secret cannot be read");
        pod.name_is_stale_until = DrawEnd();
        (world_.OneIn(2) ? outside_.bucket_down_until : outside_.secret_unreadable_until) =
            DrawEnd();
        return;
      case 18:
        world_.Note(Count::kUnaskedSurvivors);
        return NameSurvivor(pod.ordinal());
      case 19:
        return StrandClaims();
      default:
        FollowAdvice();
    }
  }

  // Old copies must elect a newer volume, or serve nothing until a person names a survivor.
  void PutBackOldCopies() {
    const auto stop_and_copy = [this] {
      Scale(0);
      Settle(/*with_person=*/false);
      return std::array{Pod(0).CopyVolume(), Pod(1).CopyVolume(), Pod(2).CopyVolume()};
    };
    const auto older = stop_and_copy();
    Scale(3);
    Settle(/*with_person=*/false);
    writers_rest_ = true;
    world_.RunFor(seconds(15));  // until the record and every volume have all writes
    const auto newer = stop_and_copy();
    writers_rest_ = false;

    world_.Note(Count::kOldCopies);
    for (size_t i = 0; i < older.size(); ++i) outside_.pods[i]->PutBack(older[i]);
    if (world_.OneIn(2)) outside_.api_down_until = DrawEnd();
    Scale(2 + static_cast<int>(world_.Below(2)));
    world_.RunFor(seconds(25));
    stop_and_copy();
    const size_t lucky = world_.Below(2 * newer.size());
    if (lucky < newer.size()) outside_.pods[lucky]->PutBack(newer[lucky]);
    Scale(3);
    if (lucky >= newer.size()) {
      world_.RunFor(seconds(10));
      if (!FollowAdvice()) world_.Fail("P4: no log of an old copy names a step");
    }
    Settle(/*with_person=*/false);
  }

  // A voter of three, or the fourth pod as it joins. It sees that the others have a quorum, and
  // must keep its data all the same. A voter must not even restart.
  void CutOffFromLeader(bool joins) {
    int leader = 0;
    while (leader < 2 && !Pod(leader).process()->member().is_leader()) ++leader;
    PodMachine& pod = Pod(joins ? 3 : (leader + 1) % 3);
    world_.Trace("--- {} is cut off from the leader", pod.name());
    cluster_.network().Cut(pod, Pod(leader), seconds(50));
    cluster_.network().Cut(Pod(leader), pod, seconds(50));
    if (joins) Scale(4);
    world_.RunFor(seconds(15));
    const raft::NodeId id = pod.id();
    const uint64_t run = pod.run();
    const bool is_member = pod.process() != nullptr;  // a join may take longer
    world_.RunFor(seconds(35));
    Settle(/*with_person=*/false);
    if (is_member && pod.id() != id) world_.Fail("P2: {} has given up intact data", pod.name());
    if (!joins && pod.run() != run) world_.Fail("P4: {} restarts without need", pod.name());
  }

  // Members miss their removal, and their claims return to a cluster that may be another by then.
  void StrandClaims() {
    const int before = outside_.replicas;
    if (before < 3) return;
    Scale(before / 2 + 1);
    for (int ordinal = outside_.replicas; ordinal < before; ++ordinal) {
      Pod(ordinal).Delete();
      Pod(ordinal).Kill(/*power_cut=*/true);
    }
    world_.RunFor(world_.Between({}, seconds(10)));
    for (int ordinal = 0; ordinal <= before / 2; ++ordinal) Pod(ordinal).LoseVolume();
    world_.RunFor(world_.Between({}, seconds(10)));
    Scale(before);
  }

  void ForSome(void (PodMachine::*fault)()) {
    for (PodMachine* const pod : outside_.pods) {
      if (world_.OneIn(2)) (pod->*fault)();
    }
  }

  void Partition() {
    const uint64_t side = 1 + world_.Below((1 << kPods) - 2);  // a bit for each pod
    const Duration duration = DrawEnd() - world_.now();
    const bool is_one_way = world_.OneIn(4);
    world_.Trace("--- pods {:05b} are cut off for {} ms", side, duration / milliseconds(1));
    world_.Note(Count::kPartitions);
    for (const PodMachine* const a : outside_.pods) {
      for (const PodMachine* const b : outside_.pods) {
        if ((side >> a->number() & 1) == 0 || (side >> b->number() & 1) == 1) continue;
        cluster_.network().Cut(*a, *b, duration);
        if (!is_one_way) cluster_.network().Cut(*b, *a, duration);
      }
    }
  }

  void EndFaults() {
    world_.Trace("--- the faults end");
    outside_.is_faulty = is_person_eager_ = false;
    outside_.api_down_until = outside_.bucket_down_until = outside_.secret_unreadable_until = {};
    cluster_.network().Heal();
    for (PodMachine* const pod : outside_.pods) pod->EndFaults();
  }

  // --- a person ---

  void NameSurvivor(int ordinal, const std::string& remark = "") {
    if (!outside_.record.has_value()) return;
    world_.Trace("--- a person names p-{} as the survivor", ordinal);
    checker_.OnSurvivorNamed(ordinal);
    pods::Record record = *outside_.record;
    record.survivor = Pod(ordinal).name() + remark;
    outside_.Store(std::move(record));
  }

  // Returns whether the log of `pod` names a step that is not taken yet.
  bool FollowAdviceOf(PodMachine& pod) {
    const std::string reason(pod.logged_reason());
    // The digit that follows `words`, or -1.
    const auto after = [&reason](std::string_view words) {
      const size_t at = reason.find(words);
      return at == std::string::npos ? -1 : reason[at + words.size()] - '0';
    };
    if (const int replicas = after("Set them to "); replicas > outside_.replicas) {
      Scale(replicas);
    } else if (const int survivor = after("survivor=p-"); survivor >= 0) {
      const std::string remark = reason.contains(":behind") ? ":behind" : "";
      if (!outside_.record.has_value() ||
          outside_.record->survivor == Pod(survivor).name() + remark)
        return false;
      if (!remark.empty()) world_.Note(Count::kSurvivorsBehind);
      NameSurvivor(survivor, remark);
    } else if (reason.contains("To start an empty cluster instead")) {
      if (!outside_.record.has_value()) return false;
      world_.Trace("--- a person deletes the record");
      checker_.AllowEmptyStart();
      outside_.record.reset();
    } else if (const int holder = after("the only data is on p-"); holder >= 0) {
      if (Pod(holder).is_terminating() || !base::Exists(Pod(holder).disk(), kDataDir)) return false;
      Pod(holder).DeleteWithClaim();
    } else if (const int damaged = after("and the data of p-"); damaged >= 0) {
      Pod(damaged).DeleteWithClaim();
    } else if (reason.contains("had not finished joining") ||
               reason.contains("has left the cluster")) {
      pod.DeleteWithClaim();
    } else {
      return false;
    }
    world_.Trace("--- that was the advice of {}", pod.name());
    world_.Note(Count::kAdvisedSteps);
    return true;
  }

  bool FollowAdvice() {
    return std::ranges::any_of(outside_.pods, [this](PodMachine* pod) {
      return !pod->is_terminating() && FollowAdviceOf(*pod);
    });
  }

  // --- the end of the faults ---

  // Whether the cluster is whole, and a write and a read through each pod have succeeded.
  bool IsWhole() {
    if (!checker_.Unsettled().empty()) return false;
    for (int ordinal = 0; ordinal < outside_.replicas; ++ordinal) {
      PodMachine& pod = Pod(ordinal);
      const uint64_t writes = checker_.writes_through(pod);
      const uint64_t reads = checker_.reads_through(pod);
      checker_.Write(pod);
      checker_.Read(pod);
      const auto has_responded = [&] {
        return checker_.writes_through(pod) > writes && checker_.reads_through(pod) > reads;
      };
      if (!world_.RunUntil(has_responded, seconds(1))) return false;
    }
    return checker_.Unsettled().empty();
  }

  void Settle(bool with_person) {
    Duration last_step = world_.now();
    for (int steps = 0; !world_.failed() && !IsWhole(); world_.RunFor(milliseconds(250))) {
      const Duration waited = world_.now() - last_step;
      const bool may_help = with_person && !checker_.NeedsNoPerson();
      if (may_help && waited > seconds(8) && steps < kAdvisedStepsMax && FollowAdvice()) {
        ++steps;
        last_step = world_.now();
      } else if (waited > kSettleTimeMax) {
        world_.Fail("P4: {} after {} steps of a person: {}",
                    may_help ? "no log names a step that helps" : "no person should be needed",
                    steps, checker_.Unsettled());
      }
    }
    world_.Trace("--- the cluster is whole");
  }

  World world_;
  Outside outside_;
  PodChecker checker_{world_, outside_};
  Cluster cluster_;
  bool writers_rest_ = false;
  bool is_person_eager_ = false;  // follows the logs at once, during the faults
};

}  // namespace

Outcome RunPods(uint64_t seed, Breakage breakage, bool trace) {
  PodScenario scenario(seed, breakage, trace);
  seed % 16 == 1 ? scenario.RunOrderly() : scenario.RunFaults();
  World& world = scenario.world();
  return {.counters = world.counters(), .digest = world.digest(), .text = world.failure()};
}

}  // namespace sim
