#include "ops/forks.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>
#include <variant>

#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/timetable.h"
#include "maintenance/scratch.h"
#include "ops/point.h"
#include "restore/build.h"
#include "text/format.h"

namespace ops {
namespace {

using catalog::StatesDiffer;

catalog::Time BeganAt(const catalog::Object& object) {
  return object.kind == catalog::Kind::kFull ? catalog::SeenOf(object).to : object.first_seen.to;
}
catalog::Time EndedAt(const catalog::Recording& one) { return catalog::SeenOf(one.back()).to; }

bool WasWatching(const catalog::Recording& one, catalog::Time time) {
  return one.front().run != 0 && BeganAt(one.front()) <= time && time < EndedAt(one);
}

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
    if (WasWatching(one, time)) observers.push_back(&one);
    if (BeganAt(one.front()) <= time && (last == nullptr || EndedAt(*last) <= EndedAt(one)))
      last = &one;
  }
  const bool has_digests = last != nullptr && (last->front().run != 0 || last->front().state != 0);
  if (observers.empty() && has_digests) observers.push_back(last);
  return observers;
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

Forks::Forks(const Context& context, const Backups& backups)
    : context_(context),
      inventory_(backups.inventory()),
      fetcher_(context, backups),
      states_(inventory_, fetcher_) {}

const std::vector<catalog::Recording>& Forks::RecordingsOf(const catalog::Timeline& timeline) {
  const auto [at, is_new] = recordings_.try_emplace(timeline);
  if (!is_new) return at->second;
  catalog::Parts parts = catalog::PartsOf(inventory_, timeline);
  // One member's wrong value is no history, and has an alarm of its own.
  std::erase_if(parts.fulls, [](const catalog::Object* snapshot) {
    return catalog::IsDisputed(*snapshot) || catalog::IsDistrusted(*snapshot);
  });
  return at->second = catalog::RecordingsOf(parts);
}

std::vector<Forks::Fork> Forks::Find(const catalog::Timeline& timeline,
                                     absl::FunctionRef<bool(const Recording&)> counts) {
  const std::vector<Recording>& all = RecordingsOf(timeline);
  std::vector<Fork> pairs;
  for (const Recording& one : all) {
    if (!counts(one)) continue;
    // A keeper compares each snapshot with its own run, so that costs no request here.
    const bool compared = one.IsSnapshot() && std::ranges::any_of(all, [&](const Recording& run) {
                            return !run.IsSnapshot() && run.Spans(one.last) &&
                                   run.front().writer == one.front().writer &&
                                   WasWatching(run, EndedAt(one));
                          });
    for (const Recording& other : all) {
      if (compared || &other == &one || !other.Spans(one.last)) continue;
      pairs.push_back({&one, &other, one.last});
      states_.Expect(other, one.last);
    }
  }
  std::erase_if(pairs, [&](const Fork& pair) {
    return !StatesDiffer(states_.At(*pair.a, pair.revision), states_.At(*pair.b, pair.revision));
  });
  return pairs;
}

int64_t Forks::FirstDifference(const Recording& a, const Recording& b, int64_t differs_at) {
  int64_t low = std::max(a.first, b.first);
  while (low < differs_at) {
    const int64_t middle = low + (differs_at - low) / 2;
    if (StatesDiffer(states_.At(a, middle), states_.At(b, middle))) {
      differs_at = middle;
    } else {
      low = middle + 1;
    }
  }
  return differs_at;
}

// Adds the runs that began by reading the state in which one of these ended.
std::vector<const catalog::Recording*> Forks::WithSuccessors(const Recording& first) {
  std::vector<const Recording*> line = {&first};
  for (size_t i = 0; i < line.size(); ++i) {
    const int64_t end = line[i]->last;
    const uint64_t state = states_.At(*line[i], end);
    for (const Recording& next : RecordingsOf(first.front().timeline)) {
      if (state != 0 && next.first == end && states_.At(next, end) == state &&
          std::ranges::count(line, &next) == 0) {
        line.push_back(&next);
      }
    }
  }
  return line;
}

// One for each recording that has the revision, runs first.
std::vector<ExactPoint> Forks::Recorded(const catalog::Timeline& timeline, int64_t revision) {
  std::vector<ExactPoint> points;
  for (const Recording& one : RecordingsOf(timeline)) {
    if (one.Spans(revision)) points.push_back({timeline, revision, {}, revision, &one});
  }
  std::stable_partition(points.begin(), points.end(),
                        [](const ExactPoint& p) { return !p.by->IsSnapshot(); });
  for (const ExactPoint& point : points) states_.Expect(*point.by, revision);
  for (ExactPoint& point : points) point.expected.state = states_.At(*point.by, revision);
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
absl::StatusOr<ExactPoint> Forks::WithProof(ExactPoint exact, const Recording* run) {
  if (run != nullptr) exact.expected.last_run = run->front().run;
  if (exact.expected.state != 0) return exact;
  for (const Recording& one : RecordingsOf(exact.timeline)) {
    if (!one.IsSnapshot() || one.last < exact.revision ||
        exact.revision < one.front().compact_revision) {
      continue;
    }
    ASSIGN_OR_RETURN(exact.expected.state, StateByBuilding({.timeline = exact.timeline,
                                                            .base = &one.front(),
                                                            .revision = exact.revision}));
    break;
  }
  return exact;
}

absl::Status Forks::Refuse(const std::string& what, const std::vector<ExactPoint>& choices) {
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
        first = std::min(first, FirstDifference(*choice.by, *other.by,
                                                std::min({choice.revision, other.revision,
                                                          choice.by->last, other.by->last})));
      }
      from = BeganAt(choice.by->ObjectOf(std::min(first, choice.by->last)));
      to = from;
      for (const Recording* one : WithSuccessors(*choice.by)) {
        last = std::max(last, one->last);
        to = std::max(to, EndedAt(*one));
      }
    }
    message += fmt::format(
        "\n  {} or more, revisions {}–{}, seen {} to {}:\n    {}",
        text::Counted(static_cast<uint64_t>(last - first + 1), "write"), first, last,
        text::TimeText(from), text::TimeText(to),
        CommandFor(context_, {choice.timeline, choice.revision, to, choice.expected.state}));
  }
  return Failure(kUnproven, message);
}

absl::StatusOr<ExactPoint> Forks::OfRevision(const catalog::RestorePoint& point,
                                             bool timeline_named, uint64_t chosen) {
  const std::vector<catalog::Timeline> timelines = catalog::TimelinesOf(inventory_);
  const bool others_count =
      !timeline_named && (chosen != 0 || point.timeline != timelines.back() ||
                          catalog::IsUnaccepted(inventory_, timelines.back()));
  std::vector<catalog::RestorePoint> plans = {point};
  for (const catalog::Timeline& timeline : timelines) {
    if (!others_count || timeline == point.timeline) continue;
    const auto found = catalog::Find(inventory_, point.revision, timeline);
    if (const auto* other = found.ok() ? std::get_if<catalog::RestorePoint>(&*found) : nullptr)
      plans.push_back(*other);
  }

  std::vector<ExactPoint> all;
  for (const catalog::RestorePoint& plan : plans) {
    std::vector<ExactPoint> recorded = DistinctStates(Recorded(plan.timeline, plan.revision));
    if (recorded.empty() && (plans.size() > 1 || chosen != 0)) {
      const absl::StatusOr<uint64_t> state = StateByBuilding(plan);
      // What cannot be restored is no choice.
      if (state.ok()) recorded.push_back({plan.timeline, plan.revision, {*state}, plan.revision});
      if (!state.ok() && &plan == &plans.front()) return RestoreFailure(state.status());
    }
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
  if (!choices.empty()) return Refuse(fmt::format("have revision {}", point.revision), choices);

  const ExactPoint exact{point.timeline, point.revision, {}, point.revision};
  const bool unproven =
      !point.segments.empty() && catalog::AwaitsProof(*point.segments.back().segment);
  return unproven ? WithProof(exact, nullptr) : exact;
}

absl::StatusOr<ExactPoint> Forks::SeenBy(const Recording& recording, catalog::Time time) {
  const catalog::Object& object = ObjectAt(recording, time);
  ExactPoint exact{object.timeline, object.last_revision,   {}, 0,
                   &recording,      catalog::SeenOf(object)};
  if (time < catalog::SeenOf(object).to) {
    const auto& inside = states_.Inside(object);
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
  exact.expected.state = states_.At(recording, exact.revision);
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
    return one.expected.state != 0 && WasWatching(*one.by, time);
  };
  if (std::ranges::any_of(seen, proves_it))
    std::erase_if(seen, [](const ExactPoint& one) { return one.expected.state == 0; });
  // An observer that was merely behind another is of the same history.
  std::vector<ExactPoint> choices;
  for (const ExactPoint& one : seen) {
    const auto precedes = [&](const ExactPoint& ahead) {
      const uint64_t then = states_.At(*ahead.by, one.revision);
      if (then == 0 || one.expected.state == 0) return ahead.timeline == one.timeline;
      return then == one.expected.state;
    };
    if (std::ranges::none_of(choices, precedes)) choices.push_back(one);
  }
  if (choices.size() > 1) return Refuse("have that time", choices);

  ExactPoint exact = choices.front();
  const auto head = inventory_.watched.find(exact.timeline);
  const bool idle = head != inventory_.watched.end() && head->second.first == exact.revision &&
                    time <= head->second.second;
  if (!WasWatching(*exact.by, time) && !idle) {
    exact.possibly =
        std::max(exact.possibly, catalog::Timetable(inventory_, exact.timeline).PossiblyAt(time));
    context_.messages.Warn(fmt::format(
        "no keeper is known to have watched the cluster at that time, and it had more than one "
        "history: this is its state when it was last seen before, at {}",
        text::TimeText(EndedAt(*exact.by))));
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
  const bool watched = !observers.empty() && WasWatching(*observers.front(), time);
  const bool seen_later =
      std::ranges::any_of(all, [&](const Recording& one) { return EndedAt(one) > time; });

  // A copy of the cluster may have run beside it, on a timeline of its own.
  std::vector<const Recording*> elsewhere;
  for (const catalog::Timeline& other : timelines) {
    if (named.has_value() || other == timeline) continue;
    for (const Recording& one : RecordingsOf(other)) {
      if (WasWatching(one, time)) elsewhere.push_back(&one);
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

  // Two histories look like clocks that disagree, or like a revision that no observer had.
  std::vector<ExactPoint> recorded;
  bool in_doubt = watched || !seen_later;
  if (planned.ok()) {
    recorded = Recorded(timeline, planned->revision);
    const auto had_it = [&](const Recording* one) {
      const catalog::Object& object = ObjectAt(*one, time);
      return catalog::SeenOf(object).to <= time ? planned->revision == object.last_revision
                                                : object.first_revision <= planned->revision &&
                                                      planned->revision < object.last_revision;
    };
    in_doubt = planned->shown_twice || planned->clocks_differ_by > catalog::Time(0) ||
               (!watched && seen_later) || DistinctStates(recorded).size() > 1 ||
               !std::ranges::all_of(observers, had_it);
  }
  if (in_doubt && !observers.empty() &&
      (DistinctStates(recorded).size() > 1 ||
       !Find(timeline, [](const Recording&) { return true; }).empty())) {
    return SeenByAll(observers, time);
  }
  RETURN_IF_ERROR(planned.status());

  const std::vector<ExactPoint> choices = DistinctStates(recorded);
  if (choices.size() > 1)
    return Refuse(fmt::format("have revision {}", planned->revision), choices);
  ExactPoint exact{timeline, planned->revision, {}, planned->possibly};
  if (!choices.empty()) exact.expected.state = choices.front().expected.state;
  // A digest that was recorded only later may be that of a later history.
  const Recording* unproven = nullptr;
  for (const ExactPoint& one : recorded) {
    const catalog::Object& object = one.by->ObjectOf(exact.revision);
    if (BeganAt(object) > time) continue;
    if (!catalog::AwaitsProof(object)) return exact;
    if (exact.revision > one.by->first) unproven = one.by;
  }
  return unproven != nullptr ? WithProof(exact, unproven) : exact;
}

absl::Status Forks::CheckLatest(const catalog::RestorePoint& latest) {
  // What ended before the snapshot, by revision and by time, was left behind.
  const std::vector<Fork> forks = Find(latest.timeline, [&](const Recording& one) {
    return one.last >= latest.base->last_revision ||
           EndedAt(one) >= catalog::SeenOf(*latest.base).to;
  });
  std::vector<ExactPoint> ends;
  for (const Fork& fork : forks) {
    for (const Recording* side : {fork.a, fork.b}) {
      const Recording* end = std::ranges::max(WithSuccessors(*side), {}, &Recording::last);
      ends.push_back({latest.timeline, end->last, {states_.At(*end, end->last)}, end->last, side});
    }
  }
  std::ranges::stable_sort(ends, std::greater<>(), &ExactPoint::revision);
  std::vector<ExactPoint> choices;
  for (const ExactPoint& end : DistinctStates(ends)) {
    const auto passes_it = [&](const ExactPoint& longer) {
      return std::ranges::any_of(WithSuccessors(*longer.by), [&](const Recording* one) {
        return states_.At(*one, end.revision) == end.expected.state;
      });
    };
    if (std::ranges::none_of(choices, passes_it)) choices.push_back(end);
  }
  if (choices.size() < 2) return absl::OkStatus();
  return Refuse("took writes after they parted, so `latest` is refused", choices);
}

std::vector<std::string> Forks::OfOtherHistories(const catalog::Timeline& timeline) {
  const auto ended_at = [&](const Recording& one) {
    return EndedAt(*std::ranges::max(WithSuccessors(one), {},
                                     [](const Recording* next) { return EndedAt(*next); }));
  };
  std::vector<std::string> names;
  for (const Fork& fork : Find(timeline, [](const Recording&) { return true; })) {
    const int64_t parted = FirstDifference(*fork.a, *fork.b, fork.revision);
    // A run that found another state than the one it was to continue has no past here.
    const auto standing = [&](const Recording* one) {
      return std::pair(one->IsSnapshot() || one->first < parted ||
                           !states_.Trace(timeline, parted, states_.At(*one, parted), 0)
                                .value_or(catalog::RestorePoint())
                                .segments.empty(),
                       ended_at(*one));
    };
    const Recording* other = standing(fork.a) < standing(fork.b) ? fork.a : fork.b;
    for (const Recording* one : WithSuccessors(*other)) {
      for (const catalog::Object* object : one->objects) {
        if (object->last_revision >= parted) names.push_back(object->name);
      }
    }
  }
  return names;
}

void FollowOneHistory(const Context& context, const std::string& timeline, Backups* backups) {
  const std::vector<catalog::Timeline> timelines = catalog::TimelinesOf(backups->inventory());
  std::set<std::string> left_out;
  for (const catalog::Timeline& one : timelines) {
    const std::vector<std::string> names = Forks(context, *backups).OfOtherHistories(one);
    left_out.insert(names.begin(), names.end());
    if (names.empty() || (timeline.empty() ? one != timelines.back() : one.Name() != timeline))
      continue;
    context.messages.Warn(fmt::format(
        "timeline {} has more than one history, and the changes of only one are read; `get`, "
        "`export` and `restore` reach each by its times",
        one.Name()));
  }
  if (left_out.empty()) return;
  std::erase_if(backups->catalog().inventory.objects,
                [&](const catalog::Object& object) { return left_out.contains(object.name); });
}

}  // namespace ops
