#include "checker.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <variant>

#include "base/log.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/coverage.h"
#include "catalog/windows.h"
#include "keys_in.h"
#include "ledger/names.h"
#include "ops/point.h"
#include "ops/prune.h"
#include "ops/restore.h"
#include "ops/status.h"
#include "ops/survey.h"
#include "restore/build.h"

namespace keeper_sim {
namespace {

constexpr char kRestoredDb[] = "/simulated-machine/restored.db";
constexpr size_t kPointsAroundDamage = 5;

std::string Text(const Point& point) {
  return fmt::format("revision {} of era {}", point.revision, point.era);
}

void AddStoredNames(const catalog::Object& object, std::set<std::string>* names) {
  names->insert(object.name);
  names->insert(object.container);
  for (const auto& [store, extent] : object.held) names->insert(extent.name);
}

// The newest revision of an era that is among the points; 0: none.
int64_t NewestOf(const std::map<Point, catalog::Timeline>& points, size_t era) {
  const auto after = points.lower_bound({era + 1, 0});
  if (after == points.begin() || std::prev(after)->first.era != era) return 0;
  return std::prev(after)->first.revision;
}

absl::StatusOr<ops::StatusResult> StatusOn(Machine& keeper, Plant plant) {
  const ops::Context context = keeper.context();
  if (plant != Plant::kIgnoreRecipients) return ops::Status(context);
  ASSIGN_OR_RETURN(ops::Backups backups, ops::OpenBackups(context, ops::Purpose::kInspect));
  Blind(plant, &backups.catalog().inventory);
  return ops::Status(context, backups, base::Duration(0));
}

}  // namespace

class Checker::Frozen {
 public:
  explicit Frozen(Site& site) : site_(site), was_(std::exchange(site.checking, true)) {}
  ~Frozen() { site_.checking = was_; }

 private:
  Site& site_;
  const bool was_;
};

bool Checker::AnyFlipped() const {
  return std::ranges::any_of(world_.site.buckets, [](const auto& b) { return b->has_flipped(); });
}

bool Checker::AnyDamage() const {
  return std::ranges::any_of(world_.site.buckets, [](const auto& b) { return b->was_damaged(); });
}

std::optional<Point> Checker::PointOf(const catalog::Object& snapshot) const {
  const ServedSnapshot* served = world_.site.cluster.Served(snapshot.plain_sha256);
  if (snapshot.kind != catalog::Kind::kFull || served == nullptr) return std::nullopt;
  return Point{served->era, served->revision};
}

void Checker::Load() {
  points_.clear();
  writers_.clear();
  backups_.reset();
  had_flipped_ = AnyFlipped();
  auto opened = ops::OpenBackups(world_.recovery.context(), ops::Purpose::kInspect);
  if (!opened.ok()) {
    LOG_DEBUG("the recovery machine finds no backups", {"error", opened.status()});
    return;
  }
  const catalog::Inventory& inventory = backups_.emplace(*std::move(opened)).inventory();

  CheckStrangers();
  for (const catalog::Object& object : inventory.objects) {
    if (const std::optional<Point> point = PointOf(object))
      writers_[object.timeline][point->era].insert(object.writer);
  }
  for (const catalog::Timeline& timeline : catalog::TimelinesOf(inventory)) {
    first_stored_in_.emplace(timeline, world_.site.cluster.era());
    const auto eras = writers_.find(timeline);
    if (eras == writers_.end() || IsOfStranger(timeline)) continue;
    if (eras->second.size() == 1) {
      AddPoints(inventory, timeline, eras->second.begin()->first);
    } else {
      AddSharedTimeline(timeline, eras->second);
    }
  }
}

void Checker::AddPoints(const catalog::Inventory& inventory, const catalog::Timeline& timeline,
                        size_t era) {
  CheckDates(inventory, timeline, era);
  for (const catalog::Window& window : catalog::FindWindows(inventory, timeline).windows) {
    stored_eras_.insert(era);
    for (int64_t revision = window.first_revision; revision <= window.last_revision; ++revision) {
      if (!world_.site.cluster.eras()[era].revisions.contains(revision)) {
        return Fail(8, Text({era, revision}) + " is called restorable, and never existed");
      }
      points_[{era, revision}] = timeline;
    }
  }
}

// Two keepers cannot avoid one name for two histories while no store has either. Each revision of
// such a timeline must then restore to a state that one of them had, or ask which.
void Checker::AddSharedTimeline(const catalog::Timeline& timeline, const WritersByEra& eras) {
  ++probes_["timelines with two histories"];
  std::set<std::string> all;
  for (const auto& [era, writers] : eras) {
    const bool is_new = std::ranges::all_of(
        writers, [&](const std::string& writer) { return all.insert(writer).second; });
    if (!is_new || first_stored_in_.at(timeline) < era) {
      return Fail(7, fmt::format("timeline {} has snapshots of eras {} and {}", timeline.Name(),
                                 eras.begin()->first, era));
    }
    catalog::Inventory theirs = backups_->inventory();
    std::erase_if(theirs.objects,
                  [&own = writers](const catalog::Object& o) { return !own.contains(o.writer); });
    AddPoints(theirs, timeline, era);
  }
  for (const auto& window : catalog::FindWindows(backups_->inventory(), timeline).windows) {
    for (int64_t revision = window.first_revision; revision <= window.last_revision; ++revision) {
      const absl::Status status = Restore(*backups_, timeline, revision).status();
      if (status.ok() || AnyFlipped() ||
          (IsContested(timeline, revision) && ops::ExitOf(status) == ops::kUnproven))
        continue;
      Fail(3, fmt::format("revision {} of timeline {} is called restorable, but: {}", revision,
                          timeline.Name(), base::Message(status)));
    }
  }
}

bool Checker::IsContested(const catalog::Timeline& timeline, int64_t revision) const {
  const auto eras = writers_.find(timeline);
  if (eras == writers_.end()) return false;
  const Keys* first = nullptr;
  for (const auto& [era, writers] : eras->second) {
    const auto& revisions = world_.site.cluster.eras()[era].revisions;
    const auto then = revisions.find(revision);
    if (then == revisions.end()) continue;
    if (first != nullptr && *first != then->second.keys) return true;
    first = &then->second.keys;
  }
  return false;
}

// A revision that is dated too late makes a store look newer than it is, and a restore to a time
// lack it without a warning.
void Checker::CheckDates(const catalog::Inventory& inventory, const catalog::Timeline& timeline,
                         size_t era) {
  const base::Duration offset = world_.site.time.Wall() - world_.site.time.Monotonic();
  for (const catalog::Object& segment : inventory.objects) {
    if (segment.kind != catalog::Kind::kSegment || segment.timeline != timeline) continue;
    const auto& revisions = world_.site.cluster.eras()[era].revisions;
    for (const auto& [revision, not_before] :
         {std::pair(segment.first_revision, segment.first_seen.from),
          std::pair(segment.last_revision, segment.last_seen.from)}) {
      const auto truth = revisions.find(revision);
      if (truth == revisions.end() || not_before <= truth->second.at + offset + clock_error_) {
        continue;
      }
      Fail(8, fmt::format("{} dates revision {} too late, by {}", segment.name, revision,
                          base::DurationText(not_before - truth->second.at - offset)));
    }
  }
}

absl::StatusOr<std::set<std::string>> Checker::Restore(const ops::Backups& backups,
                                                       const catalog::Timeline& timeline,
                                                       int64_t revision) {
  ++probes_["restores"];
  const ops::Context context = world_.recovery.context();
  ASSIGN_OR_RETURN(const catalog::RestorePoint point,
                   ops::FindPoint(context, backups, revision, timeline));
  const restore::Plan plan = ops::PlanFor(context, backups, point);
  repository::Fetcher fetcher = backups.NewFetcher();
  ASSIGN_OR_RETURN(const restore::BuiltDb built,
                   restore::BuildDb(context.env.files, context.env.clock, fetcher, plan.materials,
                                    kRestoredDb, {}));
  ASSIGN_OR_RETURN(const Keys got, KeysIn(context.env, kRestoredDb));

  ASSIGN_OR_RETURN(const catalog::Object* base, ops::FindObject(backups.inventory(), built.base));
  const ServedSnapshot& served = *world_.site.cluster.Served(base->plain_sha256);
  // A snapshot holds what its member sent. CheckSnapshots sees to what is claimed of it.
  const auto comparable = [&](Keys keys) {
    for (auto& [key, value] : keys) {
      if (value.mod_revision == served.wrong_revision) value.bytes.clear();
    }
    return keys;
  };
  const auto is_state_of = [&](size_t era) {
    const auto& revisions = world_.site.cluster.eras()[era].revisions;
    const auto then = revisions.find(revision);
    return then != revisions.end() && comparable(then->second.keys) == comparable(got);
  };
  const auto eras = writers_.find(timeline);
  if (!is_state_of(served.era) &&
      (eras == writers_.end() ||
       std::ranges::none_of(eras->second, is_state_of, &WritersByEra::value_type::first))) {
    Fail(1, Text({served.era, revision}) + " is restored with wrong data");
  }
  sound_bases_[{served.era, revision}] = base->suspect.empty() ? base->FirstName() : "";

  std::set<std::string> names;
  AddStoredNames(plan.materials.base, &names);
  for (const catalog::Object& segment : plan.materials.segments) AddStoredNames(segment, &names);
  // It worked around damage, with objects that are not known here.
  if (built.base != plan.materials.base.name || !built.notes.empty()) names.clear();
  return names;
}

bool Checker::BaseBecameSuspect(const Point& point) const {
  const auto name = sound_bases_.find(point);
  if (!backups_.has_value() || name == sound_bases_.end()) return false;
  const auto base = ops::FindObject(backups_->inventory(), name->second);
  return base.ok() && (*base)->Available() && !(*base)->suspect.empty();
}

bool Checker::HasOnlyWrongBases(const catalog::Timeline& timeline, const Point& point) const {
  const catalog::Parts parts = catalog::PartsOf(backups_->inventory(), timeline);
  const std::vector<catalog::Range> archived = catalog::Archived(parts.segments);
  return std::ranges::all_of(parts.fulls, [&](const catalog::Object* snapshot) {
    const ServedSnapshot* served = world_.site.cluster.Served(snapshot->plain_sha256);
    const bool is_wrong = served != nullptr && served->wrong_revision != 0 &&
                          served->wrong_revision <= point.revision;
    return is_wrong ||
           !catalog::Contains(catalog::Restorable({&snapshot, 1}, archived), point.revision);
  });
}

// Only `verify` reads the data, so a flipped bit may make a restore fail, though never lie.
void Checker::ExpectRestores(const Point& point) {
  const auto timeline = points_.find(point);
  if (!backups_.has_value() || timeline == points_.end()) return;
  if (IsContested(timeline->second, point.revision)) return;  // AddSharedTimeline has tried it
  const absl::Status status = Restore(*backups_, timeline->second, point.revision).status();
  if (status.ok()) {
    restored_.insert(point);
  } else if (restored_.contains(point) && PolicyKeeps(point) && !BaseBecameSuspect(point)) {
    Fail(4, fmt::format("{} no longer restores: {}", Text(point), base::Message(status)));
  } else if (restore::kUnproven.IsOn(status) && HasOnlyWrongBases(timeline->second, point)) {
    ++probes_["wrong values that a digest refuses"];
  } else if (!AnyFlipped()) {
    Fail(3, fmt::format("{} is called restorable, but: {}", Text(point), base::Message(status)));
  }
}

std::vector<Point> Checker::SomePoints(size_t count) {
  if (points_.empty()) return {};
  std::set<Point> chosen = {points_.rbegin()->first};
  for (size_t i = 1; i < count; ++i) {
    const auto index = static_cast<std::ptrdiff_t>(random_.Below(points_.size()));
    chosen.insert(std::next(points_.begin(), index)->first);
  }
  return {chosen.begin(), chosen.end()};
}

void Checker::RestoreEveryPoint() {
  const Frozen frozen(world_.site);
  for (const auto& [point, timeline] : points_) ExpectRestores(point);
}

void Checker::CheckSomePoints() {
  uint64_t deletions = 0;
  for (const auto& bucket : world_.site.buckets) deletions += bucket->deletions();
  const bool deleted = std::exchange(deletions_, deletions) != deletions;
  if (thorough_) return RestoreEveryPoint();
  for (const Point& point : SomePoints(2)) ExpectRestores(point);
  if (!deleted || !had_flipped_) return;
  // The catalog cannot show that the only intact copy was deleted.
  for (const Point& point : std::set(restored_)) {
    if (PolicyKeeps(point)) ExpectRestores(point);
  }
}

// A revision is kept that was the newest at some time in the window.
bool Checker::PolicyKeeps(const Point& point) const {
  if (std::ranges::any_of(pins_, [&](const auto& pin) { return pin.second == point; })) return true;
  const ModelCluster& cluster = world_.site.cluster;
  const std::map<int64_t, Era::Revision>& revisions = cluster.eras()[point.era].revisions;
  auto until = revisions.find(point.revision);
  // Of an era that has ended, the keeper may never have seen what followed.
  if (point.era == cluster.era() && ++until == revisions.end()) return true;
  return until->second.at > world_.site.time.Monotonic() - kWindow + window_error_;
}

void Checker::CheckNothingKeptIsLost(const std::map<Point, catalog::Timeline>& before,
                                     bool had_flipped) {
  const size_t era = world_.site.cluster.era();
  for (const auto& [point, timeline] : before) {
    if (points_.contains(point)) continue;
    ++probes_["points that expired"];
    const bool was_true = !had_flipped || restored_.contains(point);
    const bool newest = point.era == era && point.revision > NewestOf(points_, era);
    if (was_true && (newest || PolicyKeeps(point))) {
      return Fail(4, Text(point) + " is no longer restorable, though the policy keeps it");
    }
    restored_.erase(point);
  }
}

void Checker::CheckSnapshots() {
  if (!backups_.has_value()) return;
  const catalog::Inventory& inventory = backups_->inventory();
  for (const catalog::Object& snapshot : inventory.objects) {
    if (!PointOf(snapshot).has_value() || snapshot.pruned) continue;
    const ServedSnapshot& served = *world_.site.cluster.Served(snapshot.plain_sha256);
    if (served.revision < served.acknowledged && !catalog::TakenWithoutQuorum(snapshot)) {
      Fail(5, fmt::format("{} lacks writes up to {} and is not marked", snapshot.name,
                          served.acknowledged));
    }
    if (served.wrong_revision == 0) continue;

    for (const catalog::Proof& proof : snapshot.proofs) {
      // The only voter is its own witness, which shows nothing if it was wrong then too.
      const auto witness = ops::FindObject(inventory, proof.against);
      const ServedSnapshot* earlier =
          witness.ok() ? world_.site.cluster.Served((*witness)->plain_sha256) : nullptr;
      const bool was_wrong = earlier != nullptr ? earlier->wrong_revision == served.wrong_revision
                                                : served.wrong_value_was_served;
      if (served.voters == 1 && proof.against != "archive" && was_wrong) continue;
      const bool old_counts = served.wrong_value_is_live && served.voters > 1;
      const bool covers = proof.method == catalog::Proof::Method::kRows &&
                          (old_counts || proof.from < served.wrong_revision) &&
                          served.wrong_revision <= proof.to;
      if (covers && snapshot.Proven()) Fail(5, snapshot.name + " has a wrong value, and is proven");
    }
    const bool differs = std::ranges::any_of(inventory.objects, [&](const catalog::Object& other) {
      return other.suspect.find("disagree") != std::string::npos &&
             (&other == &snapshot || other.suspect.find(snapshot.FirstName()) != std::string::npos);
    });
    if (differs && exposed_.insert(snapshot.FirstName()).second) ++probes_["wrong values exposed"];
    if (exposed_.contains(snapshot.FirstName()) && !differs && snapshot.suspect.empty()) {
      Fail(5, snapshot.name + " has a wrong value that was exposed, and is trusted again");
    }
  }
}

// A cluster from a restore of ours that is set back before any backup of it is stored keeps its id
// and its mark. Nothing tells it from that restore.
bool Checker::LooksLikeOurRestore(size_t era) const {
  const std::vector<Era>& eras = world_.site.cluster.eras();
  for (; eras[era].is_break; --era) {
    const Era& before = eras[era - 1];
    if (eras[era].restore_mark.empty() || eras[era].restore_mark != before.restore_mark ||
        eras[era].cluster_id != before.cluster_id || stored_eras_.contains(era - 1)) {
      return false;
    }
  }
  return true;
}

bool Checker::IsUnacceptedBreak(size_t era) const {
  return !LooksLikeOurRestore(era) && !accepted_eras_.contains(era);
}

bool Checker::AlarmIsDue() const {
  const size_t era = world_.site.cluster.era();
  return IsUnacceptedBreak(era) && !points_.empty() && points_.begin()->first.era < era;
}

void Checker::CheckLatest() {
  if (!backups_.has_value()) return;
  const ops::Context context = world_.recovery.context();
  const auto latest = ops::FindPoint(context, *backups_, catalog::Latest{}, std::nullopt);
  if (AlarmIsDue()) ++probes_["alarms due"];
  if (!latest.ok()) return;
  if (IsOfStranger(latest->timeline)) return CheckLatestOfStranger(*latest->base);
  const ModelCluster& cluster = world_.site.cluster;
  const size_t era = cluster.Served(latest->base->plain_sha256)->era;
  if (era == cluster.era() && AlarmIsDue()) {
    Fail(7, "`latest` restores the cluster as it is after a break that nobody accepted");
  }

  int64_t lost = 0;
  for (size_t i = era; i <= cluster.era(); ++i) {
    const std::map<int64_t, Era::Revision>& revisions = cluster.eras()[i].revisions;
    lost += revisions.rbegin()->first - (i == era ? latest->revision : revisions.begin()->first);
  }
  const restore::Loss loss =
      restore::CountLoss(backups_->inventory(), *latest, ops::LiveMembers(context));
  if (loss.exact) ++probes_["exact losses"];
  if (loss.exact && loss.revisions < lost) {
    Fail(6, fmt::format("restoring {} loses {} revisions, and is said to lose exactly {}",
                        Text({era, latest->revision}), lost, loss.revisions));
  }
}

// A daemon's verdict may follow the stores and the cluster late (docs/keeper/README.md), so only
// its RPO is held to the truth at once, and that only while no store has lost anything.
void Checker::CheckVerdict(const std::string& who, size_t keeper, const agent::Verdict& verdict,
                           bool reads_stores_now) {
  const ModelCluster& cluster = world_.site.cluster;
  const std::map<int64_t, Era::Revision>& revisions = cluster.eras().back().revisions;
  const int64_t newest = NewestOf(points_, cluster.era());
  const auto unsaved = revisions.upper_bound(newest);
  const base::Duration true_rpo = unsaved == revisions.end()
                                      ? base::Duration(0)
                                      : world_.site.time.Monotonic() - unsaved->second.at;
  const bool of_this_era = (cluster.era() == 0 && !cluster.had_stranger_backed_up()) ||
                           (reads_stores_now && verdict.Protected());
  if (verdict.rpo.has_value() && of_this_era && (reads_stores_now || !AnyDamage()) &&
      *verdict.rpo + clock_error_ < true_rpo) {
    Fail(8, fmt::format("{} reports an RPO of {}, and a write of {} ago is in no store", who,
                        base::DurationText(*verdict.rpo), base::DurationText(true_rpo)));
  }
  if (!reads_stores_now || !verdict.Protected()) return;

  ++probes_["verdicts of protected"];
  const base::Duration allowed =
      2 * (world_.shape().archive ? world_.shape().SegmentEvery() : kSnapshotEvery) +
      std::chrono::seconds(10);
  const auto refute = [&](int guarantee, bool condition, std::string_view why) {
    if (condition) Fail(guarantee, fmt::format("{} says protected, but {}", who, why));
  };
  refute(7, AlarmIsDue(), "the history broke and nobody accepted that");
  refute(8, newest == 0, "nothing of this cluster can be restored");
  refute(8, true_rpo > allowed + clock_error_, "the RPO is beyond the policy");
  refute(8, !cluster.HasQuorum(), "the cluster has no quorum");
  const std::vector<size_t> stores = world_.StoresOf(keeper);
  const auto is_down = [&](size_t store) { return world_.site.buckets[store]->faults.down; };
  refute(8, std::ranges::any_of(stores, is_down), "a store is down");
  if (!world_.shape().wide) return;
  ExpectNewestSnapshotDecrypts(who);
  // A segment may be on its way from one store to the others for a minute.
  ExpectOneStoreIsEnough(stores[random_.Below(stores.size())],
                         allowed + clock_error_ + std::chrono::minutes(1));
}

void Checker::ExpectOneStoreIsEnough(size_t store, base::Duration age) {
  ++probes_["restores from one store"];
  const ModelCluster& cluster = world_.site.cluster;
  Point wanted{cluster.era(), 0};
  for (const auto& [revision, then] : cluster.eras().back().revisions) {
    if (then.at + age < world_.site.time.Monotonic()) wanted.revision = revision;
  }
  config::Config alone = world_.RecoveryConfigOf(store);
  alone.encryption.more_identity_files.clear();
  const auto open = [&](bool mark_missing) {
    return ops::Backups::Open(world_.recovery.env(), alone, alone.clusters.front(),
                              {.trust_any_signer = true, .mark_missing = mark_missing});
  };
  // As a person would: `windows`, and then `restore`.
  const auto restore_newest = [&]() -> absl::Status {
    ASSIGN_OR_RETURN(const ops::Backups shown, open(true));
    std::map<Point, catalog::Timeline> ends;
    for (const catalog::Object& snapshot : shown.inventory().objects) {
      const std::optional<Point> point = PointOf(snapshot);
      if (!point.has_value() || snapshot.pruned) continue;
      const auto windows = catalog::FindWindows(shown.inventory(), snapshot.timeline).windows;
      if (!windows.empty()) ends[{point->era, windows.back().last_revision}] = snapshot.timeline;
    }
    if (ends.empty() || ends.rbegin()->first < wanted) {
      return absl::NotFoundError("it ends before " + Text(wanted));
    }
    const auto& [end, timeline] = *ends.rbegin();
    // Keepers without a common recipient close their segments at different revisions. That may
    // matter only if `status` has judged other objects than this store has.
    const bool may_lag = world_.shape().own_recovery &&
                         (world_.shape().stores > 1 || world_.site.buckets[store]->faults.late);
    const int64_t oldest = may_lag ? std::max<int64_t>(1, wanted.revision) : end.revision;
    absl::Status restored;
    for (const std::string& identity : world_.RecoveryIdentityFiles()) {
      alone.encryption.identity_file = identity;
      ASSIGN_OR_RETURN(ops::Backups backups, open(false));
      if (world_.site.plant == Plant::kIgnoreRecipients) {
        Blind(world_.site.plant, &backups.catalog().inventory);
      }
      for (int64_t revision = end.revision; revision >= oldest; --revision) {
        restored = Restore(backups, timeline, revision).status();
        if (restored.ok()) return restored;
      }
    }
    return restored;
  };
  if (const absl::Status status = restore_newest(); !status.ok() && !AnyFlipped()) {
    Fail(3, fmt::format("`status` says protected, but store {} alone is not enough: {}", store,
                        base::Message(status)));
  }
}

void Checker::ExpectPruneFreesEachDisk() {
  for (size_t keeper = 0; keeper < world_.keepers.size() && !AnyFlipped(); ++keeper) {
    const auto pruned =
        ops::Prune(world_.keepers[keeper]->context(), {.execute = true, .clock_is_right = true});
    const absl::Status outcome = pruned.ok() ? pruned->outcome : pruned.status();
    AfterStep();
    if (!backups_.has_value()) return;
    ++probes_["prunes of a keeper's own disk"];
    const Bucket& disk = *world_.site.buckets[world_.StoresOf(keeper).back()];
    for (const catalog::Object& object : backups_->inventory().objects) {
      if (object.kind != catalog::Kind::kFull || !object.pruned || !disk.Has(object.name)) continue;
      return Fail(9, fmt::format("`prune` leaves {} on the disk of keeper {}: {}", object.name,
                                 keeper, base::Message(outcome)));
    }
  }
}

void Checker::CheckNoPlaintext() {
  for (const auto& keeper : world_.keepers) {
    // After SIGKILL nothing can be removed before the next daemon has the state directory.
    if (keeper->daemon() == nullptr || keeper->daemon()->report().state.stores.empty()) continue;
    for (const auto& [path, contents] : keeper->CopyState()) {
      if (contents.find(kValueMark) != std::string::npos) Fail(12, path + " holds decrypted data");
    }
  }
}

void Checker::AfterStep() {
  const Frozen frozen(world_.site);
  const std::map<Point, catalog::Timeline> before = std::move(points_);
  const bool had_flipped = had_flipped_;
  Load();
  CheckNothingKeptIsLost(before, had_flipped);
  CheckSnapshots();
  CheckKeysAreKept();
  CheckAlarmHasCause();
  CheckSomePoints();
  CheckLatest();
  CheckNoPlaintext();

  const size_t asked_host = random_.Below(world_.keepers.size());
  Machine& asked = *world_.keepers[asked_host];
  const base::Duration late =
      world_.site.plant == Plant::kLateStatusClock ? std::chrono::seconds(45) : base::Duration(0);
  asked.clock.shift -= late;
  if (const auto status = StatusOn(asked, world_.site.plant); status.ok()) {
    LOG_DEBUG("status", {"risks", status->verdict.Sentences()});
    CheckVerdict("`status`", asked_host, status->verdict, /*reads_stores_now=*/true);
  }
  asked.clock.shift += late;
  for (size_t host = 0; host < world_.keepers.size(); ++host) {
    Machine* const keeper = world_.keepers[host].get();
    if (keeper->daemon() == nullptr) continue;
    const agent::Verdict verdict = keeper->daemon()->report().verdict;
    CheckVerdict("a daemon", host, verdict, /*reads_stores_now=*/false);
    if (keeper->drill_failed_last() && verdict.Protected()) {
      Fail(8, "a daemon says protected, but its last drill failed");
    }
  }
}

void Checker::OnBackupSucceeded(size_t keeper, const catalog::Object& snapshot) {
  const Frozen frozen(world_.site);
  ++probes_["successful backups"];
  if (!PointOf(snapshot).has_value()) return;  // CheckStrangers judges it
  for (const size_t store : world_.StoresOf(keeper)) {
    const config::Config alone = world_.RecoveryConfigOf(store);
    const auto backups = ops::Backups::Open(world_.recovery.env(), alone, alone.clusters.front(),
                                            {.trust_any_signer = true});
    const absl::Status status =
        backups.ok() ? Restore(*backups, snapshot.timeline, snapshot.last_revision).status()
                     : backups.status();
    if (status.ok()) {
      ExpectKeyIsStored(*backups, snapshot);
      continue;
    }
    Fail(1, fmt::format("`backup` succeeded, but store {} alone cannot restore {}: {}", store,
                        snapshot.name, base::Message(status)));
  }
}

void Checker::ExpectStoreHas(size_t store, int64_t revision) {
  const Frozen frozen(world_.site);
  const config::Config alone = world_.RecoveryConfigOf(store);
  const auto backups = ops::Backups::Open(world_.recovery.env(), alone, alone.clusters.front(),
                                          {.trust_any_signer = true, .mark_missing = true});
  if (backups.ok()) {
    for (const catalog::Object& object : backups->inventory().objects) {
      const std::optional<Point> point = PointOf(object);
      if (object.Available() && point >= Point{world_.site.cluster.era(), revision}) return;
    }
  }
  Fail(9, fmt::format("store {} works, but gets no snapshot of revision {}", store, revision));
}

void Checker::AroundDamage(size_t store, const std::string& name,
                           absl::FunctionRef<void()> damage) {
  const Frozen frozen(world_.site);
  const auto has_spare = [&](const std::unique_ptr<Bucket>& other) {
    return other != world_.site.buckets[store] && !other->was_damaged() && other->Has(name);
  };
  const bool spare = std::ranges::any_of(world_.site.buckets, has_spare);
  // Several records about one object may be all that there are.
  const bool others_stay = HoldsData(name) || !AnyDamage();
  // Segments are logged in batches. Until then the manifest is a segment's only record.
  const auto is_lost = [&](const std::string& needed) {
    return needed == name || (needed.find("/archive/live/") != std::string::npos &&
                              ledger::ManifestName(needed) == name &&
                              !world_.site.buckets[store]->HasRecordOf(needed));
  };

  std::map<Point, catalog::Timeline> must_stay;
  for (const Point& point : SomePoints(kPointsAroundDamage)) {
    if (!backups_.has_value()) break;
    const auto needs = Restore(*backups_, points_.at(point), point.revision);
    if (needs.ok() &&
        (spare || (others_stay && !needs->empty() && std::ranges::none_of(*needs, is_lost)))) {
      must_stay[point] = points_.at(point);
    }
  }

  damage();
  OnLoss();
  for (const auto& [point, timeline] : must_stay) {
    ++probes_["points that outlive damage"];
    const absl::Status status = backups_.has_value()
                                    ? Restore(*backups_, timeline, point.revision).status()
                                    : absl::NotFoundError("there are no backups");
    if (status.ok()) {
      restored_.insert(point);
    } else {
      Fail(2, fmt::format("damage to {} in store {} loses {}: {}", name, store, Text(point),
                          base::Message(status)));
    }
  }
}

// Decisions are records in the log, and may have gone with it.
void Checker::OnLoss() {
  const Frozen frozen(world_.site);
  restored_.clear();
  pins_.clear();
  exposed_.clear();
  bundled_keys_.clear();
  Load();
}

void Checker::OnAccept() {
  if (!backups_.has_value()) return;
  for (const catalog::Object& object : backups_->inventory().objects) {
    const std::optional<Point> point = PointOf(object);
    if (point.has_value() && !object.suspect.empty()) accepted_eras_.insert(point->era);
  }
}

void Checker::OnClockStep(base::Duration step) {
  clock_error_ += std::chrono::abs(step);
  clocks_differed_at_first_ |= stored_eras_.empty();
  // Dates before those of earlier backups are seen to be wrong, and one long jump is no time.
  if (world_.shape().wide && step < -std::chrono::hours(24) &&
      !std::exchange(clock_was_far_behind_, true) && clock_error_ == -step && !points_.empty() &&
      !AnyDamage()) {
    ++probes_["clocks far behind"];
    return;
  }
  // A store's clock stops retention by a clock that is ahead; nothing corrects a smaller error of a
  // clock that is behind.
  if (step < base::Duration(0) || !world_.shape().stores_have_clocks) {
    window_error_ += std::chrono::abs(step);
  }
}

}  // namespace keeper_sim
