#include "restore/loss.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <utility>

#include "catalog/breaks.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"

namespace restore {
namespace {

constexpr int64_t kMarginMin = 1'000'000;
// Rates and times that make no sense must not make a revision that leaves no room.
constexpr double kMarginMax = 1e15;
constexpr double kRateFactor = 10;
// The old cluster may go on taking writes while the restore is prepared.
constexpr double kSwitchOverSeconds = 3600;
// Assumed for the time in which nobody watched: snapshots show only averages, and one shows none.
constexpr double kUnwatchedRateMin = 1000;
constexpr int64_t kCommonStep = 1'000'000'000'000;

double SecondsOf(base::Duration span) { return std::chrono::duration<double>(span).count(); }

double RateOf(int64_t revisions, base::Duration span) {
  return static_cast<double>(revisions) / std::max(1.0, SecondsOf(span));
}

// The most revisions a second within a segment or between two snapshots.
double PeakRate(const catalog::Inventory& inventory) {
  double peak = 0;
  std::map<catalog::Timeline, std::map<int64_t, catalog::Time>> snapshots;
  for (const catalog::Object& o : inventory.objects) {
    if (std::count(inventory.timelines.begin(), inventory.timelines.end(), o.timeline) == 0)
      continue;
    if (o.kind == catalog::Kind::kFull) snapshots[o.timeline][o.last_revision] = o.last_seen.to;
    if (o.kind != catalog::Kind::kSegment) continue;
    peak = std::max(
        peak, RateOf(o.last_revision - o.first_revision + 1, o.last_seen.to - o.first_seen.from));
  }
  for (const auto& [timeline, times] : snapshots) {
    for (auto a = times.begin(), b = std::next(a); b != times.end(); ++a, ++b) {
      peak = std::max(peak, RateOf(b->first - a->first, b->second - a->second));
    }
  }
  return peak;
}

// The revision at which a timeline was first seen or, where that is not recorded, the first one
// that a backup tells of.
int64_t FirstRevision(const catalog::Inventory& inventory, const catalog::Timeline& timeline) {
  int64_t first = timeline.number;
  if (const int64_t start = inventory.StartOf(timeline).revision; start > 0) {
    first = std::min(first, start);
  }
  for (const catalog::Object& o : inventory.objects) {
    if (o.timeline != timeline) continue;
    if (o.kind == catalog::Kind::kFull) first = std::min(first, o.last_revision);
    if (o.kind == catalog::Kind::kSegment) first = std::min(first, o.first_revision - 1);
  }
  return first;
}

}  // namespace

std::string Loss::Text() const {
  std::string count = fmt::format("{} revision{}", revisions, revisions == 1 ? "" : "s");
  if (exact) return count;
  if (earlier_timeline) return "at least " + count;
  const std::string since =
      known_until ? "since " + catalog::TimeText(*known_until) : std::string("since the backup");
  return revisions > 0
             ? fmt::format(
                   "at least {}; without a quorum, it is not known what else was written {}", count,
                   since)
             : fmt::format("unknown; without a quorum, it is not known what was written {}", since);
}

std::optional<catalog::Time> LastConfirmed(const catalog::Inventory& inventory,
                                           const catalog::Timeline& timeline) {
  return catalog::Timetable(inventory, timeline, catalog::TakenWithoutQuorum).end();
}

Loss CountLoss(const catalog::Inventory& inventory, const catalog::RestorePoint& point,
               const Live& live) {
  Loss loss;
  catalog::Timeline last = point.timeline;
  int64_t newest = point.revision;
  bool reached = false;
  for (const catalog::Timeline& timeline : catalog::TimelinesOf(inventory)) {
    reached = reached || timeline == point.timeline;
    if (!reached) continue;
    const catalog::Timetable times(inventory, timeline);
    const int64_t from =
        timeline == point.timeline ? point.revision : FirstRevision(inventory, timeline);
    last = timeline;
    newest = std::max(from, times.newest_revision());
    loss.revisions += newest - from;
  }
  loss.known_until = LastConfirmed(inventory, last);

  capture::HistoryMark backed_up{.cluster_id = last.cluster_id, .revision = newest};
  for (const catalog::Object& o : inventory.objects) {
    if (o.timeline == last) backed_up.raft_index = std::max(backed_up.raft_index, o.raft_index);
  }
  if (!live.cluster || !capture::WhyAnotherHistory(backed_up, *live.cluster).empty()) return loss;
  loss.revisions += live.cluster->revision - newest;
  loss.exact = live.cluster->quorum;
  // What a later timeline wrote before the keeper first saw it is not counted.
  if (last != point.timeline) loss.earlier_timeline = std::exchange(loss.exact, false);
  return loss;
}

bool IsAheadOfBackups(const catalog::Inventory& inventory, const capture::HistoryMark& member) {
  const auto timelines = catalog::TimelinesOf(inventory);
  if (timelines.empty()) return true;
  if (timelines.back().cluster_id != member.cluster_id) return false;
  const auto windows = catalog::FindWindows(inventory, timelines.back()).windows;
  return windows.empty() || windows.back().last_revision < member.revision;
}

int64_t SafeRevision(const catalog::Inventory& inventory, catalog::Time now, const Live& live) {
  const int64_t newest = std::max(catalog::NewestRevision(inventory), live.highest_revision);
  double rate = PeakRate(inventory);
  double unwatched_seconds = 0;
  if (const auto timelines = catalog::TimelinesOf(inventory); !timelines.empty()) {
    const catalog::Timetable times(inventory, timelines.back());
    const base::Duration unwatched = std::max(base::Duration(0), now - times.end().value_or(now));
    unwatched_seconds = SecondsOf(unwatched);
    if (live.cluster && live.cluster->cluster_id == timelines.back().cluster_id)
      rate = std::max(rate, RateOf(live.cluster->revision - times.newest_revision(), unwatched));
  }

  const double margin = kRateFactor * (std::max(rate, kUnwatchedRateMin) * unwatched_seconds +
                                       rate * kSwitchOverSeconds);
  return newest + std::max(kMarginMin, static_cast<int64_t>(std::min(margin, kMarginMax)));
}

int64_t CommonRevision(int64_t safe) { return (safe / kCommonStep + 1) * kCommonStep; }

}  // namespace restore
