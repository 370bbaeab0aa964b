// Compares what the keeper claims, and what the recovery machine can restore, with the model. The
// numbers are those of the guarantees in docs/internals/keeper.md. One thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "agent/verdict.h"
#include "base/random.h"
#include "ops/backups.h"
#include "world.h"

namespace keeper_sim {

struct Violation {
  int guarantee = 0;
  std::string text;
};

// A restore point in the model's terms.
struct Point {
  size_t era = 0;
  int64_t revision = 0;
  friend auto operator<=>(const Point&, const Point&) = default;
};

class Checker {
 public:
  // `thorough`: every point is restored after every step, not only some.
  Checker(World& world, uint64_t seed, bool thorough)
      : world_(world), random_(seed), thorough_(thorough) {}

  const std::vector<Violation>& violations() const { return violations_; }
  void Fail(int guarantee, std::string text) {
    violations_.push_back({guarantee, std::move(text)});
  }
  // How often a claim was put to the test, by its kind.
  const std::map<std::string, uint64_t>& probes() const { return probes_; }

  void AfterStep();
  void Probe(const std::string& what) { ++probes_[what]; }
  void RestoreEveryPoint();
  // `backup` has exited 0.
  void OnBackupSucceeded(size_t keeper, const catalog::Object& snapshot);
  // Calls `damage`, which flips or removes that object, between two checks.
  void AroundDamage(size_t store, const std::string& name, absl::FunctionRef<void()> damage);
  // A store was emptied.
  void OnLoss();
  // One store alone has everything that the cluster has acknowledged up to `revision`.
  void ExpectStoreHas(size_t store, int64_t revision);
  // While all is well, `prune` on a keeper leaves no pruned snapshot on its own disk.
  void ExpectPruneFreesEachDisk();

  // A wiped member or a copy has not kept the place of the real cluster.
  void ExpectOwnTimelineIsCurrent();
  bool IsOfStranger(const catalog::Timeline& timeline) const { return strange_.contains(timeline); }
  // Whether a stored snapshot lists a present voter other than the first.
  bool StoresKnowTheOtherMembers() const;

  // What the operator and the world did, as far as it changes what is promised.
  void OnPin(const Point& point, const std::string& name) { pins_[name] = point; }
  void OnRelease(const std::string& name) { pins_.erase(name); }
  void OnAccept();
  void OnStoreFault() { stores_were_faulty_ = true; }
  void OnClockStep(base::Duration step);

  // As of the last AfterStep.
  const std::map<Point, catalog::Timeline>& points() const { return points_; }
  const catalog::Inventory* inventory() const {
    return backups_.has_value() ? &backups_->inventory() : nullptr;
  }
  // The point of a snapshot's own revision.
  std::optional<Point> PointOf(const catalog::Object& snapshot) const;

 private:
  // Holds Site::checking.
  class Frozen;

  using WritersByEra = std::map<size_t, std::set<std::string>>;

  void Load();
  void AddPoints(const catalog::Inventory& inventory, const catalog::Timeline& timeline,
                 size_t era);
  void AddSharedTimeline(const catalog::Timeline& timeline, const WritersByEra& eras);
  bool IsContested(const catalog::Timeline& timeline, int64_t revision) const;
  void CheckDates(const catalog::Inventory& inventory, const catalog::Timeline& timeline,
                  size_t era);
  void CheckSnapshots();
  // In membership_checks.cc.
  void CheckStrangers();
  void CheckAlarmHasCause();
  void CheckLatestOfStranger(const catalog::Object& base);
  // In bundle_checks.cc. Keys go by their names; a point without a Secret needs "".
  std::string KeyAt(const Point& point) const;
  std::set<std::string> KeysInBundles(const ops::Backups& backups);
  void CheckKeysAreKept();
  void ExpectKeyIsStored(const ops::Backups& alone, const catalog::Object& snapshot);
  void ExpectNewestSnapshotDecrypts(const std::string& who);

  void CheckNothingKeptIsLost(const std::map<Point, catalog::Timeline>& before, bool had_flipped);
  void CheckSomePoints();
  void CheckLatest();
  void CheckVerdict(const std::string& who, size_t keeper, const agent::Verdict& verdict,
                    bool reads_stores_now);
  // On a new machine, it restores every write that is older than `age`.
  void ExpectOneStoreIsEnough(size_t store, base::Duration age);
  void CheckNoPlaintext();

  // Restores a point from the recovery machine and compares it with the model, which is a violation
  // of `guarantee` if they differ. Returns the stored names that it was made of, or why it failed.
  absl::StatusOr<std::set<std::string>> Restore(const ops::Backups& backups,
                                                const catalog::Timeline& timeline,
                                                int64_t revision);
  void ExpectRestores(const Point& point);
  std::vector<Point> SomePoints(size_t count);

  bool PolicyKeeps(const Point& point) const;
  // Such a snapshot is still stored, but a restore does not fall back on it.
  bool BaseBecameSuspect(const Point& point) const;
  // Each snapshot that leads to the point has a member's wrong value, so its digest must refuse it.
  bool HasOnlyWrongBases(const catalog::Timeline& timeline, const Point& point) const;
  bool AnyFlipped() const;
  bool AnyDamage() const;
  bool LooksLikeOurRestore(size_t era) const;
  bool IsUnacceptedBreak(size_t era) const;
  // A break that nobody accepted, with backups from before it.
  bool AlarmIsDue() const;

  World& world_;
  base::SeededRandom random_;
  const bool thorough_;
  std::vector<Violation> violations_;
  std::map<std::string, uint64_t> probes_;

  std::optional<ops::Backups> backups_;        // as the recovery machine sees them
  std::map<Point, catalog::Timeline> points_;  // that it calls restorable
  bool had_flipped_ = false;                   // when they were loaded
  std::set<Point> restored_;                   // since the last damage
  std::map<Point, std::string> sound_bases_;   // the snapshots that they were last built from
  uint64_t deletions_ = 0;
  std::map<catalog::Timeline, WritersByEra> writers_;    // of the snapshots that it finds
  std::map<catalog::Timeline, size_t> first_stored_in_;  // the era in which it first found each

  std::map<std::string, Point> pins_;  // by the snapshot's first name
  std::set<size_t> accepted_eras_;
  std::set<size_t> stored_eras_;         // that ever had a restore point
  std::set<std::string> exposed_;        // snapshots with a wrong value that a comparison has shown
  std::set<catalog::Timeline> strange_;  // that have snapshots of a wiped member or a copy
  std::set<catalog::Timeline> second_breaks_;  // of those, begun after an open break or a copy
  std::map<std::string, std::set<std::string>> bundle_keys_;  // by the SHA-256 of what was read
  std::set<std::string> bundled_keys_;  // as of the last AfterStep; none after damage
  bool clock_was_far_behind_ = false;
  bool clocks_differed_at_first_ = false;  // before any restore point was stored
  bool was_ambiguous_ = false;
  bool stores_were_faulty_ = false;

  // By so much, times in the stores may be wrong; and of that, so much can shorten the window.
  base::Duration clock_error_{0};
  base::Duration window_error_{0};
};

}  // namespace keeper_sim
