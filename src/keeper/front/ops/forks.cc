#include "ops/forks.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>
#include <variant>

#include "agent/history.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/coverage.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "maintenance/scratch.h"
#include "ops/live_state.h"
#include "ops/point.h"
#include "restore/build.h"
#include "text/format.h"

namespace ops {
namespace {

using catalog::BeganAt;
using catalog::StatesDiffer;

// A cluster that has gone on alone for so long is taken for the real one.
constexpr catalog::Time kCloneCompetesFor = std::chrono::hours(24 * 7);

}  // namespace

std::vector<ExactPoint> Forks::DistinctStates(const std::vector<ExactPoint>& points) {
  std::vector<ExactPoint> distinct;
  std::set<uint64_t> seen = {0};
  for (const ExactPoint& point : points) {
    if (seen.insert(point.expected.state).second) distinct.push_back(point);
  }
  return distinct;
}

bool Forks::IsOfDispute(const catalog::Object& snapshot) {
  return catalog::IsDisputed(snapshot) || catalog::IsDistrusted(snapshot);
}

bool MayLackDigest(const catalog::Object& segment, int64_t revision) {
  return catalog::AwaitsProof(segment) ||
         (segment.run != 0 && segment.state_before == 0 && revision < segment.last_revision);
}

bool EndsUnproven(const catalog::RestorePoint& plan) {
  return !plan.segments.empty() && MayLackDigest(*plan.segments.back().segment, plan.revision);
}

std::vector<catalog::Timeline> TimelinesBeside(const catalog::Inventory& inventory) {
  const std::vector<catalog::Timeline> all = catalog::TimelinesOf(inventory);
  std::vector<catalog::Timeline> beside;
  for (auto other = all.rbegin(); other != all.rend(); ++other) {
    const catalog::Timeline& current = all.back();
    if (*other == current || other->cluster_id != current.cluster_id) continue;
    const catalog::Timetable own(inventory, current);
    const std::optional<catalog::Time> end = catalog::Timetable(inventory, *other).end();
    if (!end || !own.begin()) continue;
    // Times show no overlap that is shorter than clocks may differ by; a keeper's record does.
    const bool overlaps = catalog::OutlivedBy(inventory, current).contains(other->Name()) ||
                          *end > *own.begin() + catalog::kClocksApart;
    if (overlaps && *end + kCloneCompetesFor > own.end().value_or(*end) &&
        capture::HaveSameMembers(agent::MarkOf(inventory, *other),
                                 agent::MarkOf(inventory, current))) {
      beside.push_back(*other);
    }
  }
  return beside;
}

const catalog::Recording* SeenLast(const std::vector<catalog::Recording>& recordings) {
  const catalog::Recording* last = nullptr;
  for (const catalog::Recording& one : recordings) {
    if (one.back().state != 0 && (last == nullptr || last->EndedAt() <= one.EndedAt())) last = &one;
  }
  return last;
}

Forks::Forks(const Context& context, const Backups& backups, IfTwo if_two)
    : context_(context),
      inventory_(backups.inventory()),
      if_two_(if_two),
      fetcher_(context, backups),
      reader_(backups, fetcher_) {}

const std::vector<catalog::Recording>& Forks::RecordingsOf(const catalog::Timeline& timeline) {
  return reader_.Listed(timeline).recordings();
}

int64_t Forks::FirstDifference(const Recording& a, const Recording& b, int64_t differs_at) {
  int64_t low = std::max(a.Oldest(), b.Oldest());
  while (low < differs_at) {
    const int64_t middle = low + (differs_at - low) / 2;
    if (StatesDiffer(reader_.At(a, middle), reader_.At(b, middle))) {
      differs_at = middle;
    } else {
      low = middle + 1;
    }
  }
  return differs_at;
}

// One for each recording that has the revision, runs first. A snapshot that only holds it is
// downloaded only if the timeline has two histories.
std::vector<ExactPoint> Forks::Recorded(const catalog::Timeline& timeline, int64_t revision) {
  std::vector<ExactPoint> points;
  for (const Recording& one : RecordingsOf(timeline)) {
    if (!one.Holds(revision)) continue;
    if (one.Spans(revision) || (reader_.Listed(timeline).StandsAlone(one, revision) &&
                                !reader_.Compared(timeline).forks().empty())) {
      points.push_back({timeline, revision, {}, revision, &one});
    }
  }
  std::stable_partition(points.begin(), points.end(),
                        [](const ExactPoint& p) { return !p.by->IsSnapshot(); });
  for (const ExactPoint& point : points) reader_.segments().Expect(*point.by, revision);
  for (ExactPoint& point : points) point.expected.state = reader_.At(*point.by, revision);
  return points;
}

absl::StatusOr<uint64_t> Forks::StateByBuilding(const catalog::RestorePoint& point) {
  const repository::Environment& env = context_.env;
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(env, context_.config.state_dir));
  const std::string db = base::JoinPath(folder->path(), "db");
  const restore::Materials materials = restore::MaterialsOf(inventory_, point);
  RETURN_IF_ERROR(restore::BuildDb(env.files, env.clock, fetcher_, materials, db, {}).status());
  return restore::StateOfDb(env.files, env.clock, db, point.revision);
}

// With the digest of the first snapshot that holds the revision, unless it has one.
ExactPoint Forks::WithProof(ExactPoint exact) {
  for (const Recording& one : RecordingsOf(exact.timeline)) {
    if (exact.expected.state != 0 || !one.IsSnapshot()) continue;
    exact.expected.state = reader_.At(one, exact.revision);
    if (exact.expected.state != 0) exact.by = &one;
  }
  return exact;
}

absl::StatusOr<ExactPoint> Forks::Choose(const std::string& what,
                                         const std::vector<ExactPoint>& choices) {
  const auto end_of = [&](const ExactPoint& choice) -> const Recording& {
    return reader_.Compared(choice.timeline).EndOf(*choice.by);
  };
  if (if_two_ == IfTwo::kTakeOne) {
    ExactPoint last = std::ranges::max(choices, {}, [&](const ExactPoint& choice) {
      return choice.by == nullptr ? catalog::Time::max() : end_of(choice).EndedAt();
    });
    last.expected.contested = true;
    return last;
  }
  std::string message = fmt::format("{} histories {}; choose one:", choices.size(), what);
  for (const ExactPoint& choice : choices) {
    int64_t first = choice.revision, last = choice.revision;
    const catalog::Timetable times(inventory_, choice.timeline);
    catalog::Time from = times.Of(first).to, to = from;
    if (choice.by == nullptr) {
      last = times.newest_revision();
      to = times.Of(last).to;
    } else {
      for (const ExactPoint& other : choices) {
        if (&other == &choice || other.by == nullptr) continue;
        const int64_t shared =
            std::min({choice.revision, other.revision, choice.by->last, other.by->last});
        first = std::min(first, FirstDifference(*choice.by, *other.by, shared));
      }
      from = BeganAt(choice.by->ObjectOf(std::min(first, choice.by->last)));
      last = end_of(choice).last;
      to = std::max(from, end_of(choice).EndedAt());
    }
    // Only what was recorded counts: a restore may have bumped the revision.
    std::vector<catalog::Range> recorded;
    const catalog::Histories& histories = reader_.Compared(choice.timeline);
    for (const Recording& one : histories.recordings()) {
      if (choice.by != nullptr && &histories.EndOf(one) != &end_of(choice)) continue;
      const catalog::Range own{std::max(first, one.Oldest() + 1), std::min(last, one.last)};
      if (own.first <= own.last) recorded.push_back(own);
    }
    uint64_t writes = 0;
    for (const catalog::Range& range : catalog::Merge(recorded))
      writes += static_cast<uint64_t>(range.last - range.first + 1);
    message += fmt::format(
        "\n  {} or more, revisions {}–{}, seen {} to {}:\n    {}",
        text::Counted(std::max<uint64_t>(writes, 1), "write"), first, last, text::TimeText(from),
        text::TimeText(to),
        CommandFor(context_, {choice.timeline, choice.revision, to, choice.expected.state}));
  }
  return Failure(kUnproven, message);
}

// `accept` has chosen the current timeline, but a person may have read the number in an earlier
// one.
void Forks::WarnOfAnotherState(const catalog::Timeline& other, const catalog::RestorePoint& point) {
  const auto is_shared = [&](const ExactPoint& one) { return Has(point.timeline, one); };
  if (std::ranges::all_of(DistinctStates(Recorded(other, point.revision)), is_shared)) return;
  context_.messages.Warn(
      fmt::format("an earlier history has a revision {} too: for that one, add --timeline {}",
                  point.revision, other.Name()));
}

absl::StatusOr<ExactPoint> Forks::OfRevision(const catalog::RestorePoint& point,
                                             bool timeline_named, uint64_t chosen) {
  const std::vector<catalog::Timeline> timelines = catalog::TimelinesOf(inventory_);
  const bool others_count =
      !timeline_named && (chosen != 0 || point.timeline != timelines.back() ||
                          catalog::IsUnaccepted(inventory_, timelines.back()));
  const std::vector<catalog::Timeline> beside =
      timeline_named ? std::vector<catalog::Timeline>() : TimelinesBeside(inventory_);
  std::vector<catalog::RestorePoint> plans = {point};
  for (const catalog::Timeline& timeline : timelines) {
    if (timeline == point.timeline) continue;
    if (!others_count && std::ranges::count(beside, timeline) == 0) {
      if (!timeline_named) WarnOfAnotherState(timeline, point);
      continue;
    }
    const auto found = catalog::Find(inventory_, point.revision, timeline);
    if (const auto* other = found.ok() ? std::get_if<catalog::RestorePoint>(&*found) : nullptr)
      plans.push_back(*other);
  }

  std::vector<ExactPoint> all;
  for (const catalog::RestorePoint& plan : plans) {
    std::vector<ExactPoint> recorded = DistinctStates(Recorded(plan.timeline, plan.revision));
    const bool needs_digest = plans.size() > 1 || chosen != 0 || EndsUnproven(plan);
    const bool disputed = plan.base != nullptr && plan.segments.empty() && IsOfDispute(*plan.base);
    if (recorded.empty() && (needs_digest || disputed)) {
      recorded = DistinctStates({WithProof({plan.timeline, plan.revision, {}, plan.revision})});
      // What looked like a member's wrong value may be a second history.
      if (disputed && !recorded.empty()) {
        const Recording base{{plan.base}, plan.base->last_revision, plan.base->last_revision};
        recorded.push_back(
            {plan.timeline, plan.revision, {reader_.At(base, plan.revision)}, plan.revision});
      }
    }
    // Backups of store formats 1 and 2 have no digests. What cannot be restored is no choice.
    if (recorded.empty() && needs_digest && !EndsUnproven(plan)) {
      const absl::StatusOr<uint64_t> state = StateByBuilding(plan);
      if (state.ok()) recorded.push_back({plan.timeline, plan.revision, {*state}, plan.revision});
      if (!state.ok() && &plan == &plans.front()) return RestoreFailure(state.status());
    }
    // Another timeline's state does not take the place of one that is merely not proven.
    if (recorded.empty() && chosen == 0 && &plan == &plans.front()) break;
    all.insert(all.end(), recorded.begin(), recorded.end());
  }
  const std::vector<ExactPoint> choices = DistinctStates(all);
  for (ExactPoint choice : choices) {
    choice.expected.contested = choices.size() > 1;
    if (chosen == 0 ? choices.size() == 1 : choice.expected.state == chosen) return choice;
  }
  if (chosen != 0) {
    return Failure(kGap, fmt::format("no backup has the state {}; without the digest, the command "
                                     "names those that there are",
                                     catalog::RevisionText(point.revision, chosen)));
  }
  if (!choices.empty()) return Choose(fmt::format("have revision {}", point.revision), choices);

  return ExactPoint{point.timeline, point.revision, {}, point.revision};
}

absl::StatusOr<ExactPoint> Forks::OfLatest(const catalog::RestorePoint& newest) {
  const catalog::Histories& histories = reader_.Compared(newest.timeline);
  std::vector<ExactPoint> ends;
  for (const catalog::Meeting& fork : histories.forks()) {
    // A member's wrong value is left behind once a later snapshot is taken.
    if (histories.DisputeOf(fork) != nullptr && fork.revision() < newest.base->last_revision &&
        fork.ended->EndedAt() < catalog::SeenOf(*newest.base).to) {
      continue;
    }
    for (const Recording* side : {fork.ended, fork.other}) {
      const Recording& end = histories.EndOf(*side);
      ends.push_back({newest.timeline, end.last, {end.back().state}, end.last, side});
    }
  }
  if (ends.empty()) return OfRevision(newest, /*timeline_named=*/true, 0);

  std::ranges::stable_sort(ends, std::greater<>(), &ExactPoint::revision);
  // After a gap, nothing tells which of them went on.
  if (ends.front().revision < newest.revision) {
    const std::vector<ExactPoint> after = Recorded(newest.timeline, newest.revision);
    ends.insert(ends.begin(), after.begin(), after.end());
  }
  return Choose("took writes after they parted, so none is the latest", DistinctStates(ends));
}

std::optional<ExactPoint> Forks::LastStateOf(const catalog::Timeline& timeline) {
  const Recording* last = SeenLast(RecordingsOf(timeline));
  if (last == nullptr) return std::nullopt;
  // A keeper that stands by may have stored an earlier revision later.
  const Recording& end = reader_.Compared(timeline).EndOf(*last);
  if (end.back().state != 0) last = &end;
  return ExactPoint{timeline, last->last, {last->back().state}, last->last, last};
}

const catalog::Recording* Forks::HolderOf(const catalog::Timeline& timeline,
                                          const ExactPoint& state) {
  if (state.expected.state == 0) return nullptr;
  std::vector<ExactPoint> recorded = DistinctStates(Recorded(timeline, state.revision));
  if (recorded.empty()) recorded = {WithProof({timeline, state.revision})};
  for (const ExactPoint& one : recorded) {
    if (one.expected.state == state.expected.state) return one.by;
  }
  return nullptr;
}

ExactPoint Forks::WhereRestorable(ExactPoint exact) {
  const auto restores = [&](const catalog::Timeline& timeline) {
    const auto found = catalog::Find(inventory_, exact.revision, timeline);
    return found.ok() && std::holds_alternative<catalog::RestorePoint>(*found);
  };
  if (restores(exact.timeline)) return exact;
  for (const catalog::Timeline& other : catalog::TimelinesOf(inventory_)) {
    const Recording* const holder = restores(other) ? HolderOf(other, exact) : nullptr;
    if (holder == nullptr) continue;
    exact.timeline = other;
    exact.by = holder;
    break;
  }
  return exact;
}

absl::Status Forks::CheckNoCloneCompetes() {
  const std::vector<catalog::Timeline> beside = TimelinesBeside(inventory_);
  if (beside.empty()) return absl::OkStatus();
  const std::optional<ExactPoint> own = LastStateOf(catalog::TimelinesOf(inventory_).back());
  if (!own.has_value()) return absl::OkStatus();
  std::vector<ExactPoint> ends = {*own};
  for (const catalog::Timeline& timeline : beside) {
    const std::optional<ExactPoint> end = LastStateOf(timeline);
    const auto includes_it = [&](const ExactPoint& one) { return Has(one.timeline, *end); };
    if (end.has_value() && std::ranges::none_of(ends, includes_it)) ends.push_back(*end);
  }
  if (ends.size() == 1 || ClusterHasEndOf(context_, inventory_, own->by->back()) == true)
    return absl::OkStatus();
  return Choose("ran side by side with the same ids, so `latest` is refused", ends).status();
}

}  // namespace ops
