// The methods of Forks that resolve a time.
#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <tuple>
#include <utility>

#include "base/status.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "ops/forks.h"
#include "ops/point.h"

namespace ops {
namespace {

using catalog::BeganAt;
using catalog::StatesDiffer;

// The stores hear of an idle cluster once a minute, so a keeper that dies with it has watched for
// longer than they know.
constexpr catalog::Time kWatchedUnheard = std::chrono::minutes(2);

constexpr char kCloneOrClock[] =
    "may have that time: a clone ran beside the cluster, or a keeper's clock is wrong";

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

// When a keeper first found the cluster below `revision`, which it had by `had`; max: never.
catalog::Time SetBackAt(const catalog::Inventory& inventory, int64_t revision, catalog::Time had) {
  catalog::Time first = catalog::Time::max();
  for (const catalog::Object& o : inventory.objects) {
    const bool full = o.kind == catalog::Kind::kFull;
    if (!full && o.kind != catalog::Kind::kSegment) continue;
    const int64_t newest = full ? o.last_revision : o.first_revision - 1;
    const catalog::Time at = full ? catalog::SeenOf(o).from : o.first_seen.from;
    if (newest < revision && at > had + catalog::kClocksApart) first = std::min(first, at);
  }
  return first;
}

// What a keeper has recorded after `time` that has never come to `revision`; null: there is none.
const catalog::Recording* NeverReached(const std::vector<catalog::Recording>& all, int64_t revision,
                                       catalog::Time time) {
  std::set<std::string> reached;
  for (const catalog::Recording& one : all) {
    if (one.last >= revision) reached.insert(*one.front().writer);
  }
  const auto found = std::ranges::find_if(all, [&](const catalog::Recording& one) {
    return one.EndedAt() > time && !reached.contains(*one.front().writer);
  });
  return found == all.end() ? nullptr : &*found;
}

// The last time at which a run knew that `revision` did not exist yet.
catalog::Time AbsentAt(const catalog::Recording& run, int64_t revision) {
  catalog::Time last{0};
  for (const catalog::Object* segment : run.objects) {
    if (segment->first_revision <= revision) last = std::max(last, segment->first_seen.from);
    if (segment->last_revision <= revision) last = std::max(last, segment->last_seen.from);
  }
  return last;
}

}  // namespace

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

// Whether two observers of `time` are of one history.
bool Forks::Precedes(const ExactPoint& one, const ExactPoint& ahead, catalog::Time time) {
  const auto is_proven_watcher = [&](const ExactPoint& observer) {
    return observer.expected.state != 0 && observer.by->WasWatching(time);
  };
  // Not if it had seen a revision before the watcher's cluster had one, whatever the digests say.
  if (is_proven_watcher(one) && !ahead.by->WasWatching(time) && one.revision < ahead.revision &&
      AbsentAt(*one.by, ahead.revision) > ahead.seen.to + catalog::kClocksApart) {
    return false;
  }
  for (const auto& [state, other] : {std::pair(&one, &ahead), std::pair(&ahead, &one)}) {
    const uint64_t found = reader_.At(*other->by, state->revision);
    if (found != 0 && state->expected.state != 0) return found == state->expected.state;
  }
  // Keepers that could not see each other may have given one history two timelines.
  if (!is_proven_watcher(one) || !is_proven_watcher(ahead))
    return ahead.timeline == one.timeline || Has(ahead.timeline, one) || Has(one.timeline, ahead);

  // A timeline may have a clone's runs too, so digests have to link them.
  const auto is_on_line = [&](const ExactPoint& state, const ExactPoint& of) {
    const catalog::Histories& histories = reader_.Compared(of.timeline);
    return std::ranges::any_of(Recorded(of.timeline, state.revision), [&](const ExactPoint& same) {
      return same.expected.state == state.expected.state &&
             &histories.EndOf(*same.by) == &histories.EndOf(*of.by);
    });
  };
  return is_on_line(one, ahead) || is_on_line(ahead, one);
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
    const auto precedes = [&](const ExactPoint& ahead) { return Precedes(one, ahead, time); };
    if (std::ranges::none_of(choices, precedes)) choices.push_back(one);
  }
  if (choices.size() > 1) return Choose("have that time", choices);

  ExactPoint exact = choices.front();
  if (!exact.by->WasWatching(time)) {
    exact.possibly =
        std::max(exact.possibly, catalog::Timetable(inventory_, exact.timeline).PossiblyAt(time));
  }
  exact.expected.contested = true;
  return exact.expected.state == 0 ? WithProofOfRun(exact, *exact.by) : exact;
}

// Whether another clock had not come to the revision at `time`: that of a watcher, or of a
// recording that digests link with `seen`. The times of any other may be those of another history.
bool Forks::IsDatedLater(const ExactPoint& seen, catalog::Time time) {
  const catalog::Histories& histories = reader_.Compared(seen.timeline);
  return std::ranges::any_of(histories.recordings(), [&](const Recording& one) {
    if (one.WasWatching(time)) {
      const absl::StatusOr<ExactPoint> then = SeenBy(one, time);
      return !then.ok() || then->possibly < seen.revision;
    }
    const bool later = one.IsSnapshot()
                           ? one.last < seen.revision && catalog::SeenOf(one.front()).from > time
                           : AbsentAt(one, seen.revision) > time;
    const bool before_digests = one.front().run == 0 && one.front().state == 0;
    if (!later) return false;
    return before_digests || &histories.EndOf(one) == &histories.EndOf(*seen.by) ||
           (seen.expected.state != 0 && reader_.At(one, seen.revision) == seen.expected.state);
  });
}

absl::StatusOr<ExactPoint> Forks::OfTime(catalog::Time time,
                                         const std::optional<catalog::Timeline>& named,
                                         const absl::StatusOr<catalog::RestorePoint>& planned) {
  ASSIGN_OR_RETURN(const ExactPoint exact, LikeliestAt(time, named, planned));
  if (const std::optional<ExactPoint> earlier = WatchedBelow(exact, time))
    return ChooseByClock(*earlier, exact);
  // Where one run has resolved the time, what looked like other clocks was another history.
  if (exact.by != nullptr || !planned.ok()) return exact;
  const std::optional<ExactPoint> later = SeenAbove(exact, time);
  if (!later.has_value()) return exact;
  const bool clocks_differ = planned->shown_twice || planned->clocks_differ_by > catalog::Time(0);
  if (clocks_differ ||
      (later->by->WasWatching(time) && IsDatedLater(*later, time + catalog::kClocksApart))) {
    return ChooseByClock(exact, *later);
  }
  return exact;
}

// The state of a watcher that still lacked the revision of `exact` well after `time`.
std::optional<ExactPoint> Forks::WatchedBelow(const ExactPoint& exact, catalog::Time time) {
  const catalog::Time after = time + catalog::kClocksApart;
  for (const Recording& one : RecordingsOf(exact.timeline)) {
    if (&one == exact.by || !one.WasWatching(time) || !one.WasWatching(after)) continue;
    const absl::StatusOr<ExactPoint> soon = SeenBy(one, after);
    if (soon.ok() && soon->possibly < exact.revision) return SurelySeenBy(one, time);
  }
  return std::nullopt;
}

// The highest state above `exact` that any backup dates by `time`, or a watcher if there is one.
std::optional<ExactPoint> Forks::SeenAbove(const ExactPoint& exact, catalog::Time time) {
  const auto rank = [&](const ExactPoint& one) {
    return std::tuple(one.by->WasWatching(time), one.expected.state != 0, one.revision);
  };
  std::optional<ExactPoint> above;
  for (const Recording& one : RecordingsOf(exact.timeline)) {
    if (one.last <= exact.revision || one.BeganAt() > time) continue;
    // A host that once started in 1970 must not cast doubt on every time since.
    if (one.EndedAt() + catalog::kWriterSkewMax < time) continue;
    const ExactPoint seen = SurelySeenBy(one, time);
    if (seen.revision > exact.revision && (!above || rank(*above) < rank(seen))) above = seen;
  }
  return above;
}

// As SeenBy. Of a segment that cannot be read, the catalog dates the first revision.
ExactPoint Forks::SurelySeenBy(const Recording& recording, catalog::Time time) {
  if (const absl::StatusOr<ExactPoint> seen = SeenBy(recording, time); seen.ok()) return *seen;
  const catalog::Object& segment = ObjectAt(recording, time);
  return {segment.timeline, segment.first_revision, {}, segment.last_revision,
          &recording,       segment.first_seen};
}

// Equal digests do not settle it: two histories that made the same writes have them too.
absl::Status Forks::ChooseByClock(const ExactPoint& earlier, const ExactPoint& later) {
  std::string message =
      "the backups disagree about that time: a clock was wrong, or a clone or a reverted cluster "
      "made the same writes at other times; choose one:";
  for (const auto& [which, one] : {std::pair("earlier", &earlier), std::pair("later", &later)}) {
    message += fmt::format(
        "\n  the {} state, revision {}:\n    {}", which, one->revision,
        CommandFor(context_, {one->timeline, one->revision, one->seen.to, one->expected.state}));
  }
  return Failure(kUnproven, message);
}

// Where clocks differ, the earliest revision that fits.
absl::StatusOr<ExactPoint> Forks::LikeliestAt(
    catalog::Time time, const std::optional<catalog::Timeline>& named,
    const absl::StatusOr<catalog::RestorePoint>& planned) {
  const std::vector<catalog::Timeline> timelines = catalog::TimelinesOf(inventory_);
  if (!planned.ok() && (timelines.empty() || time > context_.env.clock.Wall()))
    return planned.status();
  const catalog::Timeline timeline =
      named.value_or(planned.ok() ? planned->timeline : catalog::LivingAt(inventory_, time));
  const std::vector<Recording>& all = RecordingsOf(timeline);
  std::vector<const Recording*> observers = ObserversAt(all, time);
  const auto watched_with_digests = [&](const Recording* one) {
    return one->WasWatching(time) && ObjectAt(*one, time).state_before != 0;
  };
  std::ranges::stable_partition(observers, watched_with_digests);
  const bool watched = !observers.empty() && observers.front()->WasWatching(time);
  const bool proven = watched && watched_with_digests(observers.front());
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
  if (!planned.ok() && !observers.empty() && !proven &&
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
    if (!times.ShownTwice(time)) {
      const absl::StatusOr<ExactPoint> watchers = SeenByAll(observers, time);
      if (times.clocks_differ_by() == catalog::Time(0) ||
          (proven && watchers.ok() && !IsDatedLater(*watchers, time))) {
        return watchers;
      }
    }
  }

  // Two histories that have met again are no fork.
  if (watched &&
      (!planned.ok() || planned->shown_twice || planned->clocks_differ_by > catalog::Time(0))) {
    const absl::StatusOr<ExactPoint> seen = SeenBy(*observers.front(), time);
    if (seen.ok() && DistinctStates(Recorded(timeline, seen->revision)).size() > 1)
      return SeenByAll(observers, time);
    // By the other clock, or the other history, that time cannot be restored.
    if (!planned.ok()) return Offering(planned.status(), observers, time);
    // An idle clone's keeper looks like one whose clock is ahead.
    if (seen.ok() && seen->expected.state != 0 && planned->revision < seen->revision) {
      if (const Recording* behind = NeverReached(all, seen->revision, time)) {
        return Choose(
            kCloneOrClock,
            {*seen,
             behind->back().state != 0
                 ? ExactPoint{timeline, behind->last, {behind->back().state}, behind->last, behind}
                 : WithProof({timeline, planned->revision, {}, planned->revision})});
      }
    }
  }
  RETURN_IF_ERROR(planned.status());
  const std::vector<ExactPoint> recorded = Recorded(timeline, planned->revision);
  const std::vector<ExactPoint> choices = DistinctStates(recorded);
  if (choices.size() > 1 && !observers.empty()) return SeenByAll(observers, time);
  if (choices.size() > 1)
    return Choose(fmt::format("have revision {}", planned->revision), choices);
  ExactPoint exact{timeline, planned->revision, {}, planned->possibly};
  if (!choices.empty()) exact.expected.state = choices.front().expected.state;
  // The plan has mixed the times of all recordings, also of histories that made the same writes at
  // other times. A watcher with digests overrules it.
  absl::Status watchers_unread;
  if (proven) {
    const absl::StatusOr<ExactPoint> watchers = SeenByAll(observers, time);
    if (watchers.ok() && watchers->revision < exact.revision) return watchers;
    if (watchers.ok() && watchers->revision > exact.revision && !planned->shown_twice &&
        !IsDatedLater(*watchers, time)) {
      if (planned->clocks_differ_by > catalog::Time(0)) {
        context_.messages.Warn(
            "the keepers' clocks may have differed around that time: this is the state by the "
            "clock of the keeper that was watching");
      }
      return watchers;
    }
    if (watchers.ok() && watchers->revision > exact.revision) {
      // Without digests, nothing tells a keeper whose clock is ahead from one beside a clone.
      for (const Recording* other : observers) {
        if (watched_with_digests(other)) continue;
        ASSIGN_OR_RETURN(const ExactPoint then, SeenBy(*other, time));
        ASSIGN_OR_RETURN(const ExactPoint soon, SeenBy(*other, time + catalog::kClocksApart));
        if (soon.possibly < watchers->revision) return Choose(kCloneOrClock, {*watchers, then});
      }
      exact.possibly = std::max(exact.possibly, watchers->revision);
    }
    if (ExitOf(watchers.status()) == kUnproven) return watchers;
    watchers_unread = watchers.status();
  }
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
  RETURN_IF_ERROR(watchers_unread);
  if (unproven != nullptr) return WithProofOfRun(exact, *unproven);
  return AsSeenThen(exact, time);
}

absl::Status Forks::Offering(const absl::Status& refusal,
                             const std::vector<const Recording*>& watchers, catalog::Time time) {
  std::vector<ExactPoint> seen;
  for (const Recording* watcher : watchers) {
    if (const absl::StatusOr<ExactPoint> one = SeenBy(*watcher, time); one.ok())
      seen.push_back(*one);
  }
  std::string message(base::Message(refusal));
  for (const ExactPoint& one : DistinctStates(seen)) {
    message += fmt::format(
        "\n  when a keeper's clock showed that time, it had revision {}:\n    {}", one.revision,
        CommandFor(context_, {one.timeline, one.revision, one.seen.to, one.expected.state}));
  }
  return Failure(ExitOf(refusal), message);
}

// A later digest proves what a run that ended early could not, if the run's segments reach it. One
// from before the run, from after the cluster was set back, or on a timeline with two histories
// does not: another history may have made the same writes.
ExactPoint Forks::WithProofOfRun(ExactPoint exact, const Recording& run) {
  const catalog::Time set_back = std::min(
      SetBackAt(inventory_, exact.revision, catalog::SeenOf(run.ObjectOf(exact.revision)).to),
      SetBackAt(inventory_, run.last, run.EndedAt()));
  exact.expected.last_run = run.front().run;
  exact.expected.state = 0;
  if (!reader_.Compared(exact.timeline).forks().empty()) return exact;
  for (const bool snapshots : {false, true}) {
    for (const Recording& one : RecordingsOf(exact.timeline)) {
      if (exact.expected.state == 0 && one.IsSnapshot() == snapshots && one.BeganAt() < set_back &&
          one.EndedAt() + catalog::kClocksApart >= run.BeganAt()) {
        exact.expected.state = reader_.At(one, exact.revision);
      }
    }
  }
  return exact;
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
      const ExactPoint later = IsOfDispute(gone) ? WithProof(exact) : ExactPoint();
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

bool Forks::WasWatched(const ExactPoint& exact, catalog::Time time) {
  return std::ranges::any_of(RecordingsOf(exact.timeline), [&](const Recording& run) {
    if (run.IsSnapshot() || time < run.BeganAt() || run.EndedAt() < time) return false;
    const absl::StatusOr<ExactPoint> seen = SeenBy(run, time);
    // Without an identity, the error bar spans the segment.
    if (!seen.ok()) return exact.possibly > exact.revision;
    return seen->revision == exact.revision && (seen->expected.state == exact.expected.state ||
                                                run.front().run == exact.expected.last_run);
  });
}

}  // namespace ops
