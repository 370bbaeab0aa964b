// G15: each answer about the past is exact, or refused for a reason. The oracle knows every history
// that the cluster and its clones have had, with its times. Of the catalog it takes only which
// objects are stored, who sent them when, and whether they have digests. One thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/random.h"
#include "checker.h"
#include "ops/point.h"
#include "world.h"

namespace keeper_sim {

// One era of the cluster or of a clone. Times are by the wall clock.
struct History {
  const ModelCluster* cluster = nullptr;
  size_t era = 0;
  catalog::Time began{0};
  catalog::Time ended = catalog::Time::max();
  std::string writer;  // of a clone's keeper

  const std::map<int64_t, Era::Revision>& revisions() const {
    return cluster->eras()[era].revisions;
  }
};

class PastChecker {
 public:
  PastChecker(World& world, uint64_t seed) : world_(world), random_(seed) {}

  std::vector<History> histories;
  std::optional<Violation> violation;  // the first
  std::map<std::string, uint64_t> probes;

  // Nothing has been written for some rounds, so each run that watches has the newest revision.
  void NoteMoment() { moments_.push_back(world_.site.time.Wall()); }
  // Asks for `latest`, for so many revisions and times, and for each moment since the last call.
  void Ask(size_t count);
  // All is well, and has been for some minutes.
  void ExpectAllProven();

 private:
  using State = std::pair<int64_t, size_t>;  // a revision, and the index of its keys in states_
  struct Stored {
    std::set<State> recorded;    // with a digest
    std::set<State> archived;    // of those, what segments record
    std::set<State> restorable;  // of those, what a snapshot and segments lead to
    std::map<const History*, State> ends;
  };
  struct Answer {
    absl::StatusOr<State> state;
    int64_t possibly = 0;                     // the end of its error bar
    bool unwatched = false;                   // it says when the state was last recorded
    std::vector<catalog::GoodPoint> choices;  // of a refusal
  };

  bool Load();
  enum class Disputed { kLeftOut, kCounted };  // snapshots
  Stored StoredOn(const catalog::Timeline& timeline, Disputed disputed);
  bool IsDisputed(const catalog::Timeline& timeline, const State& state);
  const History& SenderOf(const catalog::Object& object) const;
  State StateOf(int64_t revision, const Keys& keys);
  State StateOf(const History& history, int64_t revision) {
    return StateOf(revision, history.revisions().at(revision).keys);
  }
  bool Has(const History& history, const State& state) {
    return history.revisions().contains(state.first) && StateOf(history, state.first) == state;
  }
  bool MeetAgain(const Stored& stored, const State& one, const State& other);
  bool HasOtherToOffer(const Stored& stored, const std::vector<State>& states, const State& given);
  catalog::Time WallOf(const Era::Revision& revision) const;
  bool WasReal(const State& state, catalog::Time by);

  Answer Read(const catalog::Target& target, std::optional<catalog::Timeline> timeline,
              uint64_t digest = 0);
  void AskRevision(const catalog::Timeline& timeline, int64_t revision);
  void AskEveryTimeline(int64_t revision);
  void AskLatest();
  void ExpectNoClone(const Answer& latest);
  void AskTime(catalog::Time time);
  void AskBusyTime(catalog::Time time);
  bool Offers(const Answer& refusal, const State& state) const;
  const catalog::Object* WatcherAt(const History& history, catalog::Time time) const;
  bool IsDatedTwice(const catalog::Object& watcher, int64_t revision, catalog::Time time);
  bool AnotherTimelineGoesOn(const catalog::Timeline& own, catalog::Time time) const;
  void ExpectNothingLost();
  void Expect(const Answer& answer, const State& wanted, const std::string& question);
  void Fail(int guarantee, std::string text);

  World& world_;
  base::SeededRandom random_;
  std::vector<Keys> states_;
  std::vector<catalog::Time> moments_;
  size_t moments_asked_ = 0;
  std::optional<ops::Backups> backups_;
  std::map<catalog::Timeline, Stored> stored_;
  std::set<State> was_restorable_;
};

}  // namespace keeper_sim
