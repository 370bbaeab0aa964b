#include "ops/forks.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>
#include <variant>

#include "agent/history.h"
#include "base/status.h"
#include "catalog/breaks.h"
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
// The stores hear of an idle cluster once a minute, so a keeper that dies with it has watched for
// longer than they know.
constexpr catalog::Time kWatchedUnheard = std::chrono::minutes(2);

// Requires that the recording had begun by then.
const catalog::Object& ObjectAt(const catalog::Recording& one, catalog::Time time) {
  return **std::find_if(one.objects.rbegin(), one.objects.rend(),
                        [&](const catalog::Object* object) { return BeganAt(*object) <= time; });
}

// The runs that were watching at `time`, or else whoever had seen the cluster last.
std::vector<const catalog::Recording*> ObserversAt(const std::vector<catalog::Recording>& all,
                                                   catalog::Time time) {
  std::vector<const catalog::Recording*> observers;
  const catalog::Recording* last = nullptr;
  for (const catalog::Recording& one : all) {
    if (one.WasWatching(time)) observers.push_back(&one);
    if (one.BeganAt() > time) continue;
    if (last == nullptr ||
        std::pair(last->EndedAt(), last->last) <= std::pair(one.EndedAt(), one.last))
      last = &one;
  }
  const bool has_digests = last != nullptr && (last->front().run != 0 || last->front().state != 0);
  if (observers.empty() && has_digests) observers.push_back(last);
  return observers;
}

// Whether the history of `last`, which had seen the cluster last by `time`, ends with it.
bool EndsHistory(const catalog::Inventory& inventory, const catalog::Histories& histories,
                 const catalog::Recording& last, catalog::Time time) {
  const catalog::Timeline& timeline = last.front().timeline;
  const catalog::Timetable times(inventory, timeline);
  const catalog::Time end = times.end().value_or(last.EndedAt());
  if (time > end) {
    return timeline != catalog::TimelinesOf(inventory).back() &&
           last.last == times.newest_revision() && timeline == catalog::LivingAt(inventory, time) &&
           time <= end + kWatchedUnheard;
  }
  return histories.EndOf(last).last == last.last &&
         std::ranges::any_of(histories.forks(), [&](const catalog::Meeting& fork) {
           return &histories.EndOf(*fork.ended) == &histories.EndOf(last) ||
                  &histories.EndOf(*fork.other) == &histories.EndOf(last);
         });
}

bool IsOfDispute(const catalog::Object& snapshot) {
  return catalog::IsDisputed(snapshot) || catalog::IsDistrusted(snapshot);
}

// A run's digests begin with the revision that it has read, which may lie within a segment.
bool MayLackDigest(const catalog::Object& segment, int64_t revision) {
  return catalog::AwaitsProof(segment) ||
         (segment.run != 0 && segment.state_before == 0 && revision < segment.last_revision);
}

// Whether a run has gone over `point` or earlier revisions again after `confirmed`, and its digests
// cannot be compared. It may be of another history, whose times say nothing of this one.
bool IsArchivedAgainUnchecked(const catalog::Inventory& inventory,
                              const catalog::RestorePoint& point, catalog::Time confirmed) {
  return std::ranges::any_of(inventory.objects, [&](const catalog::Object& o) {
    return o.kind == catalog::Kind::kSegment && o.timeline == point.timeline && o.run != 0 &&
           (o.pruned || !catalog::Usable(o) || catalog::AwaitsProof(o)) &&
           o.first_revision <= point.revision && BeganAt(o) > confirmed;
  });
}

// What a keeper has recorded after `time` that has never come to `revision`; null: there is none.
const catalog::Recording* NeverReached(const std::vector<catalog::Recording>& all, int64_t revision,
                                       catalog::Time time) {
  std::set<std::string> reached;
  for (const catalog::Recording& one : all) {
    if (one.last >= revision) reached.insert(*one.front().writer);
  }
  const auto found = std::ranges::find_if(all, [&](const catalog::Recording& one) {
    return one.EndedAt() > time && one.back().state != 0 && !reached.contains(*one.front().writer);
  });
  return found == all.end() ? nullptr : &*found;
}

// The first one of each digest.
std::vector<ExactPoint> DistinctStates(const std::vector<ExactPoint>& points) {
  std::vector<ExactPoint> distinct;
  std::set<uint64_t> seen = {0};
  for (const ExactPoint& point : points) {
    if (seen.insert(point.expected.state).second) distinct.push_back(point);
  }
  return distinct;
}

}  // namespace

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
    if (end && own.begin() && *end > *own.begin() + catalog::kClocksApart &&
        *end + kCloneCompetesFor > own.end().value_or(*end) &&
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

// A later snapshot proves what a run that ended early could not. If `run` is given, its segments
// have to reach that state: the snapshot alone may be of a later history.
ExactPoint Forks::WithProof(ExactPoint exact, const Recording* run) {
  if (run != nullptr) exact.expected.last_run = run->front().run;
  for (const Recording& one : RecordingsOf(exact.timeline)) {
    if (exact.expected.state != 0 || !one.IsSnapshot()) continue;
    exact.expected.state = reader_.At(one, exact.revision);
    if (exact.expected.state != 0 && run == nullptr) exact.by = &one;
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
    message += fmt::format(
        "\n  {} or more, revisions {}–{}, seen {} to {}:\n    {}",
        text::Counted(static_cast<uint64_t>(last - first + 1), "write"), first, last,
        text::TimeText(from), text::TimeText(to),
        CommandFor(context_, {choice.timeline, choice.revision, to, choice.expected.state}));
  }
  return Failure(kUnproven, message);
}

// `accept` has chosen the current timeline, but a person may have read the number in an earlier
// one.
void Forks::WarnOfAnotherState(const catalog::Timeline& other, const catalog::RestorePoint& point) {
  if (other.cluster_id != point.timeline.cluster_id) return;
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
      recorded = DistinctStates(
          {WithProof({plan.timeline, plan.revision, {}, plan.revision}, /*run=*/nullptr)});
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

absl::StatusOr<ExactPoint> Forks::SeenBy(const Recording& recording, catalog::Time time) {
  const catalog::Object& object = ObjectAt(recording, time);
  ExactPoint exact{object.timeline, object.last_revision,   {}, 0,
                   &recording,      catalog::SeenOf(object)};
  if (time < catalog::SeenOf(object).to) {
    const auto& inside = reader_.segments().Inside(object);
    RETURN_IF_ERROR(inside.status());
    const auto count_by = [&](catalog::Time catalog::Seen::*bound) {
      return std::ranges::count_if(*inside, [&](const auto& r) { return r.seen.*bound <= time; });
    };
    exact.revision = object.first_revision - 1 + count_by(&catalog::Seen::to);
    exact.possibly = object.first_revision - 1 + count_by(&catalog::Seen::from);
    if (exact.revision >= object.first_revision)
      exact.seen = (*inside)[static_cast<size_t>(exact.revision - object.first_revision)].seen;
  }
  exact.possibly = std::max(exact.possibly, exact.revision);
  for (const catalog::Object* later : recording.objects) {
    if (later->first_revision > object.last_revision && later->first_seen.from <= time)
      exact.possibly = later->last_revision;
  }
  exact.expected.state = reader_.At(recording, exact.revision);
  return exact;
}

absl::StatusOr<ExactPoint> Forks::SeenByAll(const std::vector<const Recording*>& observers,
                                            catalog::Time time) {
  std::vector<ExactPoint> seen;
  for (const Recording* observer : observers) {
    ASSIGN_OR_RETURN(const ExactPoint one, SeenBy(*observer, time));
    seen.push_back(one);
  }
  std::ranges::stable_sort(seen, std::greater<>(), [](const ExactPoint& one) {
    return std::pair(one.revision, one.expected.state != 0);
  });
  const auto proves_it = [&](const ExactPoint& one) {
    return one.expected.state != 0 && one.by->WasWatching(time);
  };
  if (std::ranges::any_of(seen, proves_it))
    std::erase_if(seen, [](const ExactPoint& one) { return one.expected.state == 0; });
  // An observer that was merely behind another is of the same history.
  std::vector<ExactPoint> choices;
  for (const ExactPoint& one : seen) {
    const auto precedes = [&](const ExactPoint& ahead) {
      const uint64_t then = reader_.At(*ahead.by, one.revision);
      if (then != 0 && one.expected.state != 0) return then == one.expected.state;
      // Keepers that could not see each other may have given one history two timelines.
      return ahead.timeline == one.timeline || Has(ahead.timeline, one) || Has(one.timeline, ahead);
    };
    if (std::ranges::none_of(choices, precedes)) choices.push_back(one);
  }
  if (choices.size() > 1) return Choose("have that time", choices);

  ExactPoint exact = choices.front();
  const auto head = inventory_.watched.find(exact.timeline);
  // A log head does not say of which history its revision is.
  const bool idle = head != inventory_.watched.end() && head->second.first == exact.revision &&
                    time <= head->second.second &&
                    DistinctStates(Recorded(exact.timeline, exact.revision)).size() < 2;
  if (!exact.by->WasWatching(time) && !idle) {
    exact.possibly =
        std::max(exact.possibly, catalog::Timetable(inventory_, exact.timeline).PossiblyAt(time));
    context_.messages.Warn(fmt::format(
        "no keeper is known to have watched the cluster at that time, and it had more than one "
        "history: this is its state when it was last seen before, at {}",
        text::TimeText(exact.by->EndedAt())));
  }
  exact.expected.contested = true;
  return exact.expected.state == 0 ? WithProof(exact, exact.by) : exact;
}

absl::StatusOr<ExactPoint> Forks::OfTime(catalog::Time time,
                                         const std::optional<catalog::Timeline>& named,
                                         const absl::StatusOr<catalog::RestorePoint>& planned) {
  const std::vector<catalog::Timeline> timelines = catalog::TimelinesOf(inventory_);
  if (!planned.ok() && (timelines.empty() || time > context_.env.clock.Wall()))
    return planned.status();
  const catalog::Timeline timeline =
      named.value_or(planned.ok() ? planned->timeline : catalog::LivingAt(inventory_, time));
  const std::vector<Recording>& all = RecordingsOf(timeline);
  std::vector<const Recording*> observers = ObserversAt(all, time);
  const bool watched = !observers.empty() && observers.front()->WasWatching(time);
  const bool seen_later =
      std::ranges::any_of(all, [&](const Recording& one) { return one.EndedAt() > time; });

  // A copy of the cluster may have run beside it, on a timeline of its own.
  std::vector<const Recording*> elsewhere;
  for (const catalog::Timeline& other : timelines) {
    if (named.has_value() || other == timeline) continue;
    for (const Recording& one : RecordingsOf(other)) {
      if (one.WasWatching(time)) elsewhere.push_back(&one);
    }
  }
  if (!elsewhere.empty()) {
    if (planned.ok() || watched)
      elsewhere.insert(elsewhere.begin(), observers.begin(), observers.end());
    ASSIGN_OR_RETURN(const ExactPoint exact, SeenByAll(elsewhere, time));
    if (exact.timeline != timelines.back())
      context_.messages.Warn("that time is taken from the earlier timeline " +
                             exact.timeline.Name());
    return exact;
  }

  // The times of one history say nothing of the other's, and would look like clocks that disagree.
  if (!observers.empty() && (planned.ok() || watched || !seen_later) &&
      !reader_.Compared(timeline).forks().empty()) {
    return SeenByAll(observers, time);
  }
  if (!planned.ok() && !observers.empty() &&
      EndsHistory(inventory_, reader_.Compared(timeline), *observers.front(), time)) {
    if (time <= catalog::Timetable(inventory_, timeline).end().value_or(time))
      return SeenByAll(observers, time);
    return BeforeOrAfterBreak(*observers.front(), planned.status());
  }
  // A run that went on beyond that time knows it, even if a gap follows.
  if (watched && !planned.ok()) {
    const auto times = catalog::Timetable::AsOf(inventory_, timeline, time);
    if (time > times.end().value_or(time)) {
      context_.messages.Warn(
          "a clock or the cluster was set back since: this is the state when a keeper's clock "
          "showed that time");
      return SeenByAll(observers, time);
    }
    if (!times.ShownTwice(time) && times.clocks_differ_by() == catalog::Time(0))
      return SeenByAll(observers, time);
  }

  // Two histories that have met again are no fork.
  if (watched &&
      (!planned.ok() || planned->shown_twice || planned->clocks_differ_by > catalog::Time(0))) {
    const absl::StatusOr<ExactPoint> seen = SeenBy(*observers.front(), time);
    if (seen.ok() && DistinctStates(Recorded(timeline, seen->revision)).size() > 1)
      return SeenByAll(observers, time);
    // An idle clone's keeper looks like one whose clock is ahead.
    if (seen.ok() && seen->expected.state != 0 && planned.ok() &&
        planned->revision < seen->revision) {
      if (const Recording* behind = NeverReached(all, seen->revision, time)) {
        return Choose(
            "may have that time: a clone ran beside the cluster, or a keeper's clock is wrong",
            {*seen, {timeline, behind->last, {behind->back().state}, behind->last, behind}});
      }
    }
  }
  RETURN_IF_ERROR(planned.status());
  const std::vector<ExactPoint> recorded = Recorded(timeline, planned->revision);
  const std::vector<ExactPoint> choices = DistinctStates(recorded);
  if (choices.size() > 1 && !observers.empty()) return SeenByAll(observers, time);
  if (choices.size() > 1)
    return Choose(fmt::format("have revision {}", planned->revision), choices);
  catalog::Time confirmed = planned->seen.to;
  for (const ExactPoint& one : recorded) {
    if (one.expected.state != 0) confirmed = std::max(confirmed, one.by->EndedAt());
  }
  if (confirmed < time && planned->possibly == planned->revision &&
      IsArchivedAgainUnchecked(inventory_, *planned, confirmed)) {
    context_.messages.Warn(
        "no keeper is known to have watched the cluster at that time: this is its state when it "
        "was last seen before, at " +
        text::TimeText(confirmed));
  }
  ExactPoint exact{timeline, planned->revision, {}, planned->possibly};
  if (!choices.empty()) exact.expected.state = choices.front().expected.state;
  // A digest that was recorded only later may be that of a later history.
  const Recording* unproven = nullptr;
  for (const ExactPoint& one : recorded) {
    const catalog::Object& object = one.by->ObjectOf(exact.revision);
    if (BeganAt(object) > time) continue;
    if (time < catalog::SeenOf(object).to) {
      const absl::StatusOr<ExactPoint> then = SeenBy(*one.by, time);
      if (then.ok() && then->revision < exact.revision) continue;
    }
    const bool proves_it = one.expected.state != 0 && !catalog::AwaitsProof(object);
    if (proves_it || !MayLackDigest(object, exact.revision)) return exact;
    if (exact.revision > one.by->first) unproven = one.by;
  }
  const auto watched_with_digests = [&](const Recording* one) {
    return one->WasWatching(time) && ObjectAt(*one, time).state_before != 0;
  };
  if (std::ranges::any_of(observers, watched_with_digests)) {
    ASSIGN_OR_RETURN(const ExactPoint watchers, SeenByAll(observers, time));
    if (watchers.revision < exact.revision) return watchers;
  }
  if (unproven != nullptr) return WithProof(exact, unproven);
  return AsSeenThen(exact, time);
}

// For a time between two timelines: no keeper has seen when the one took the place of the other.
absl::StatusOr<ExactPoint> Forks::BeforeOrAfterBreak(const Recording& last,
                                                     const absl::Status& otherwise) {
  std::vector<ExactPoint> sides = {
      {last.front().timeline, last.last, {last.back().state}, last.last, &last}};
  const std::vector<catalog::Timeline> timelines = catalog::TimelinesOf(inventory_);
  const catalog::Timeline& next = *(std::ranges::find(timelines, last.front().timeline) + 1);
  if (const std::vector<Recording>& later = RecordingsOf(next); !later.empty()) {
    const Recording& first = later.front();
    sides.push_back({next, first.last, {first.back().state}, first.last, &first});
  }
  if (DistinctStates(sides).size() < 2) return otherwise;
  return Choose("may have that time, since no keeper saw when the cluster was replaced", sides);
}

// Where only backups that are gone or disputed had seen the revision by `time`, later ones serve if
// they pass through a state in which one of those ends.
absl::StatusOr<ExactPoint> Forks::AsSeenThen(ExactPoint exact, catalog::Time time) {
  bool has_digests = false;
  for (const catalog::Object& gone : inventory_.objects) {
    const bool saw_it = gone.kind == catalog::Kind::kFull
                            ? gone.last_revision == exact.revision
                            : gone.kind == catalog::Kind::kSegment &&
                                  gone.first_revision <= exact.revision &&
                                  exact.revision <= gone.last_revision;
    if (gone.timeline != exact.timeline || !saw_it || BeganAt(gone) > time) continue;
    has_digests = has_digests || gone.run != 0 || gone.state != 0;
    if (gone.state == 0) continue;
    if (gone.last_revision == exact.revision) {
      const ExactPoint later = IsOfDispute(gone) ? WithProof(exact, /*run=*/nullptr) : ExactPoint();
      exact.expected.state = gone.state;
      if (!StatesDiffer(later.expected.state, gone.state)) return exact;
      return Choose(fmt::format("have revision {}", exact.revision), {exact, later});
    }
    for (const Recording& one : RecordingsOf(exact.timeline)) {
      if (!one.Holds(exact.revision) || reader_.At(one, gone.last_revision) != gone.state) continue;
      exact.expected.state = reader_.At(one, exact.revision);
      if (exact.expected.state != 0) return exact;
    }
  }
  if (!has_digests) return exact;
  return Failure(kGap,
                 fmt::format("the backups of that time are gone, and nothing shows that later "
                             "ones are of the same history; they have a revision {}",
                             exact.revision));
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

bool Forks::Has(const catalog::Timeline& timeline, const ExactPoint& state) {
  if (state.expected.state == 0) return false;
  std::vector<ExactPoint> recorded = DistinctStates(Recorded(timeline, state.revision));
  if (recorded.empty()) recorded = {WithProof({timeline, state.revision}, /*run=*/nullptr)};
  return std::ranges::any_of(
      recorded, [&](const ExactPoint& one) { return one.expected.state == state.expected.state; });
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

// The newest revision at which two lines of recordings agree; 0: none is known. Of snapshots, only
// those of the fork are downloaded.
int64_t Forks::NewestShared(const std::vector<const Recording*>& one,
                            const std::vector<const Recording*>& other,
                            const catalog::Meeting& fork) {
  const auto oldest = [&](const Recording* r) {
    return r == fork.ended || r == fork.other ? r->Oldest() : r->first;
  };
  int64_t shared = 0;
  for (const Recording* a : one) {
    for (const Recording* b : other) {
      const int64_t low = std::max(oldest(a), oldest(b));
      int64_t top = std::min(a->last, b->last);
      if (top < low || top <= shared) continue;
      if (low < top && StatesDiffer(reader_.At(*a, top), reader_.At(*b, top)))
        top = std::max(low, FirstDifference(*a, *b, top) - 1);
      const uint64_t state = reader_.At(*a, top);
      if (state != 0 && state == reader_.At(*b, top)) shared = std::max(shared, top);
    }
  }
  return shared;
}

std::set<std::string> Forks::OfOtherHistories(const catalog::Timeline& timeline) {
  const catalog::Histories& histories = reader_.Compared(timeline);
  const auto line_of = [&](const Recording* side) {
    std::vector<const Recording*> line;
    for (const Recording& one : histories.recordings()) {
      if (&histories.EndOf(one) == &histories.EndOf(*side)) line.push_back(&one);
    }
    return line;
  };
  std::set<std::string> names;
  for (const catalog::Meeting& fork : histories.forks()) {
    std::vector<const Recording*> kept = line_of(fork.other), left = line_of(fork.ended);
    const int64_t shared = NewestShared(kept, left, fork);
    // A run that found another state than the one it was to continue has no past here.
    const auto standing = [&](const std::vector<const Recording*>& line) {
      return std::pair(shared != 0 || line.front()->IsSnapshot(),
                       histories.EndOf(*line.front()).EndedAt());
    };
    if (standing(kept) < standing(left)) std::swap(kept, left);
    for (const Recording* one : left) {
      for (const catalog::Object* object : one->objects) {
        if (object->last_revision > shared) names.insert(object->name);
      }
    }
  }
  return names;
}

std::set<std::string> ObjectsOfOtherHistories(const Context& context, const Backups& backups,
                                              const catalog::Timeline& timeline) {
  return Forks(context, backups).OfOtherHistories(timeline);
}

void FollowOneHistory(const Context& context, const std::string& timeline, Backups* backups) {
  const std::vector<catalog::Timeline> timelines = catalog::TimelinesOf(backups->inventory());
  std::set<std::string> left_out;
  for (const catalog::Timeline& one : timelines) {
    const std::set<std::string> names = ObjectsOfOtherHistories(context, *backups, one);
    left_out.insert(names.begin(), names.end());
    if (names.empty() || (!timeline.empty() && one.Name() != timeline)) continue;
    context.messages.Warn(fmt::format(
        "timeline {} has more than one history, and the changes of only one are read; `get`, "
        "`export` and `restore` reach each by its times",
        one.Name()));
  }
  if (const auto beside = TimelinesBeside(backups->inventory());
      timeline.empty() && !beside.empty()) {
    context.messages.Warn(
        fmt::format("a cluster with the same ids ran beside that of the current timeline {}; "
                    "--timeline {} reads its changes",
                    timelines.back().Name(), beside.front().Name()));
  }
  if (left_out.empty()) return;
  std::erase_if(backups->catalog().inventory.objects,
                [&](const catalog::Object& object) { return left_out.contains(object.name); });
}

}  // namespace ops
