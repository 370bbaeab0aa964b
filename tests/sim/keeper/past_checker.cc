#include "past_checker.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <span>
#include <string_view>
#include <variant>

#include "base/check.h"
#include "base/log.h"
#include "base/status.h"
#include "catalog/breaks.h"
#include "catalog/histories.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "events/state.h"
#include "keys_in.h"
#include "mvcc/key_value.h"
#include "ops/forks.h"
#include "restore/build.h"

namespace keeper_sim {
namespace {

constexpr char kPastDb[] = "/simulated-machine/past.db";

// For --verbose. The log would drop repeated lines.
template <typename... Args>
void Trace(fmt::format_string<Args...> format, Args&&... args) {
  if (base::LogEnabled(base::LogLevel::kDebug))
    fmt::print(stderr, "-- {}\n", fmt::format(format, std::forward<Args>(args)...));
}

// What a person copies from a refusal.
uint64_t DigestOf(int64_t revision, const Keys& keys) {
  events::LiveRows rows;
  for (const auto& [key, value] : keys) {
    std::string row;
    mvcc::AppendKeyValue({.key = key,
                          .create_revision = value.create_revision,
                          .mod_revision = value.mod_revision,
                          .version = value.version,
                          .value = value.bytes,
                          .lease = value.lease},
                         &row);
    rows.Put(key, row);
  }
  return rows.DigestAt(revision);
}

template <typename State>
std::vector<State> WithRevision(const std::set<State>& states, int64_t revision) {
  return {states.lower_bound({revision, 0}), states.lower_bound({revision + 1, 0})};
}

template <typename Range>
const auto& DrawFrom(const Range& range, base::Random& random) {
  return *std::next(range.begin(), static_cast<std::ptrdiff_t>(random.Below(range.size())));
}

// The reader of release 0.3: it plans by revision numbers, and restores what it has planned.
absl::StatusOr<catalog::RestorePoint> PlanByNumbers(const catalog::Inventory& inventory,
                                                    const catalog::Target& target,
                                                    std::optional<catalog::Timeline> timeline) {
  ASSIGN_OR_RETURN(const catalog::Found found, catalog::Find(inventory, target, timeline));
  const auto* point = std::get_if<catalog::RestorePoint>(&found);
  if (point == nullptr) return absl::NotFoundError("it is in a gap");
  return *point;
}

}  // namespace

void PastChecker::Fail(int guarantee, std::string text) {
  if (!violation.has_value()) violation = {guarantee, std::move(text)};
}

PastChecker::State PastChecker::StateOf(int64_t revision, const Keys& keys) {
  const auto index = static_cast<size_t>(std::ranges::find(states_, keys) - states_.begin());
  if (index == states_.size()) states_.push_back(keys);
  return {revision, index};
}

catalog::Time PastChecker::WallOf(const Era::Revision& revision) const {
  return revision.at + world_.site.time.Wall() - world_.site.time.Monotonic();
}

bool PastChecker::WasReal(const State& state, catalog::Time by) {
  return std::ranges::any_of(histories, [&](const History& history) {
    const auto then = history.revisions().find(state.first);
    return then != history.revisions().end() && WallOf(then->second) <= by &&
           then->second.keys == states_[state.second];
  });
}

const History& PastChecker::SenderOf(const catalog::Object& object) const {
  const auto clone = std::ranges::find(histories, *object.writer, &History::writer);
  if (clone != histories.end()) return *clone;
  const auto own = std::ranges::find_if(histories, [&](const History& history) {
    return history.writer.empty() && object.last_seen.to < history.ended;
  });
  CHECK(own != histories.end());
  return *own;
}

PastChecker::Stored PastChecker::StoredOn(const catalog::Timeline& timeline, Disputed disputed) {
  const catalog::Inventory& inventory = backups_->inventory();
  const catalog::Parts parts = catalog::PartsOf(inventory, timeline);
  Stored stored;
  std::set<State> reached, held;  // segments continue only the end of a snapshot
  const auto record = [&](const History& history, int64_t revision) {
    const State state = StateOf(history, revision);
    stored.recorded.insert(state);
    stored.ends[&history] = std::max(stored.ends[&history], state);
    return state;
  };
  for (const catalog::Object* snapshot : parts.fulls) {
    // It may be of a member that a keeper has found to disagree, which is no history.
    if (disputed == Disputed::kLeftOut &&
        (catalog::IsDisputed(*snapshot) || catalog::IsDistrusted(*snapshot))) {
      continue;
    }
    for (int64_t r = std::max<int64_t>(1, snapshot->compact_revision); r < snapshot->last_revision;
         ++r)
      held.insert(record(SenderOf(*snapshot), r));
    reached.insert(record(SenderOf(*snapshot), snapshot->last_revision));
  }
  std::multimap<State, State> steps;
  for (const catalog::Object* segment : parts.segments) {
    const History& history = SenderOf(*segment);
    for (int64_t r = segment->first_revision - 1; r <= segment->last_revision; ++r) {
      if (segment->state_before != 0 || inventory.Witnessed(segment->run, r) != 0 ||
          (r == segment->last_revision && segment->state != 0)) {
        stored.archived.insert(record(history, r));
      }
      if (r < segment->last_revision) steps.emplace(StateOf(history, r), StateOf(history, r + 1));
    }
  }
  for (const auto& [from, to] : steps) {
    if (reached.contains(from)) reached.insert(to);
  }
  reached.merge(held);
  std::ranges::set_intersection(reached, stored.recorded,
                                std::inserter(stored.restorable, stored.restorable.end()));
  return stored;
}

bool PastChecker::Load() {
  stored_.clear();
  backups_.reset();
  auto opened = ops::OpenBackups(world_.recovery.context(), ops::Purpose::kInspect);
  if (!opened.ok()) return false;
  backups_.emplace(*std::move(opened));
  for (const catalog::Timeline& timeline : catalog::TimelinesOf(backups_->inventory()))
    stored_[timeline] = StoredOn(timeline, Disputed::kLeftOut);
  for (const catalog::Object& o : backups_->inventory().objects) {
    if (o.pruned || (o.kind != catalog::Kind::kFull && o.kind != catalog::Kind::kSegment)) continue;
    Trace("stored {} of history {}: {}-{}, run {}, states {}>{}, seen {}..{} to {}..{} {}", o.name,
          &SenderOf(o) - histories.data(), o.first_revision, o.last_revision, o.run % 1000,
          o.state_before % 1000, o.state % 1000, catalog::TimeText(o.first_seen.from),
          catalog::TimeText(o.first_seen.to), catalog::TimeText(o.last_seen.from),
          catalog::TimeText(o.last_seen.to), o.suspect);
  }
  return !stored_.empty();
}

PastChecker::Answer PastChecker::Read(const catalog::Target& target,
                                      std::optional<catalog::Timeline> timeline, uint64_t digest) {
  ops::Messages messages;
  const ops::Context host = world_.recovery.context();
  ops::Context context{host.env, host.config, host.cluster, messages, host.trust_any_signer};
  Answer answer;
  context.command_for_point = [&](const catalog::GoodPoint& choice) {
    answer.choices.push_back(choice);
    return catalog::RevisionText(choice.revision, choice.state);
  };
  const auto is_told = [&](std::string_view words) {
    return std::ranges::any_of(messages.all(), [&](const ops::Message& message) {
      return message.text.find(words) != std::string::npos;
    });
  };
  answer.state = [&]() -> absl::StatusOr<State> {
    ASSIGN_OR_RETURN(const catalog::RestorePoint point,
                     world_.site.plant == Plant::kPlanByNumbers
                         ? PlanByNumbers(backups_->inventory(), target, timeline)
                         : ops::FindPoint(context, *backups_, target, timeline, {.state = digest}));
    answer.possibly = point.possibly;
    for (const ops::Message& message : messages.all()) Trace("told: {}", message.text);
    Trace("planned {} of {}, state {}, run {}", point.revision, point.timeline.Name(),
          point.expected.state % 1000, point.expected.last_run % 1000);
    answer.unwatched = is_told("last recorded before that time");
    repository::Fetcher fetcher = backups_->NewFetcher();
    const restore::Materials materials = ops::PlanFor(context, *backups_, point).materials;
    const repository::Environment& env = host.env;
    RETURN_IF_ERROR(
        world_.site.plant == Plant::kPlanByNumbers
            ? restore::BuildUnproven(env.files, env.clock, fetcher, materials, kPastDb, {}).status()
            : restore::BuildDb(env.files, env.clock, fetcher, materials, kPastDb, {}).status());
    ASSIGN_OR_RETURN(const Keys keys, KeysIn(host.env, kPastDb));
    return StateOf(point.revision, keys);
  }();
  const char* const kind = std::holds_alternative<catalog::Time>(target)     ? "a time"
                           : std::holds_alternative<catalog::Latest>(target) ? "latest"
                           : digest != 0                                     ? "a chosen state"
                                                                             : "a revision";
  ++probes[fmt::format("{}: {}", kind,
                       answer.state.ok()        ? "answers"
                       : answer.choices.empty() ? "refusals"
                                                : "choices")];
  if (answer.state.ok() && !WasReal(*answer.state, catalog::Time::max()))
    Fail(15, fmt::format("revision {} has keys that no history had", answer.state->first));
  return answer;
}

void PastChecker::Expect(const Answer& answer, const State& wanted, const std::string& question) {
  if (!answer.state.ok()) {
    Fail(15, fmt::format("{} is refused: {}", question, base::Message(answer.state.status())));
  } else if (*answer.state != wanted) {
    Fail(15, fmt::format("{} gives state {} of revision {}, not state {} of revision {}", question,
                         answer.state->second, answer.state->first, wanted.second, wanted.first));
  }
}

bool PastChecker::Offers(const Answer& refusal, const State& state) const {
  return std::ranges::any_of(refusal.choices, [&](const catalog::GoodPoint& choice) {
    return choice.revision == state.first &&
           choice.state == DigestOf(state.first, states_[state.second]);
  });
}

// Whether a snapshot of a dispute has another state of that revision, so that a person may be
// asked.
bool PastChecker::IsDisputed(const catalog::Timeline& timeline, const State& state) {
  const Stored all = StoredOn(timeline, Disputed::kCounted);
  return std::ranges::any_of(WithRevision(all.recorded, state.first),
                             [&](const State& other) { return other != state; });
}

// Whether histories with these two states have the same one at a later revision that is stored.
bool PastChecker::MeetAgain(const Stored& stored, const State& one, const State& other) {
  return std::ranges::any_of(stored.recorded, [&](const State& later) {
    const auto leads_there = [&](const State& state) {
      return std::ranges::any_of(histories, [&](const History& history) {
        return Has(history, state) && Has(history, later);
      });
    };
    return later.first > one.first && leads_there(one) && leads_there(other);
  });
}

// No record shows that two histories had parted, if they meet again and one is only in snapshots.
bool PastChecker::HasOtherToOffer(const Stored& stored, const std::vector<State>& states,
                                  const State& given) {
  return std::ranges::any_of(states, [&](const State& other) {
    return other != given && (stored.archived.contains(other) || !stored.recorded.contains(given) ||
                              !MeetAgain(stored, given, other));
  });
}

void PastChecker::AskRevision(const catalog::Timeline& timeline, int64_t revision) {
  const Stored& stored = stored_.at(timeline);
  const std::vector<State> recorded = WithRevision(stored.recorded, revision);
  const std::string question = fmt::format("revision {} of {}", revision, timeline.Name());
  const Answer answer = Read(revision, timeline);
  if (recorded.size() == 1 && stored.restorable.contains(recorded.front())) {
    // The point that an alarm advises stands for `latest` of its timeline.
    const auto alarm = catalog::FindAlarm(backups_->inventory());
    const bool one_of_two_ends =
        alarm && alarm->last_good && alarm->last_good->timeline == timeline &&
        alarm->last_good->revision == revision &&
        std::ranges::any_of(stored.ends, [&](const auto& end) {
          return WithRevision(stored.recorded, end.second.first).size() > 1;
        });
    if (answer.state.ok() || !(one_of_two_ends || IsDisputed(timeline, recorded.front())))
      return Expect(answer, recorded.front(), question);
    ++probes[one_of_two_ends ? "allowed: a choice for an advised end"
                             : "allowed: a choice beside a disputed snapshot"];
    if (!Offers(answer, recorded.front())) Expect(answer, recorded.front(), question);
    return Expect(Read(revision, timeline, DigestOf(revision, states_[recorded.front().second])),
                  recorded.front(), "the chosen state of " + question);
  }
  if (recorded.size() < 2) return;

  ++probes["revisions that two histories have"];
  if (answer.state.ok() && HasOtherToOffer(stored, recorded, *answer.state))
    Fail(15, question + " has two states, and one is given without asking");
  if (answer.state.ok()) {
    ++probes["allowed: one of two histories that meet again"];
    return;
  }
  const auto is_hidden = [&](const State& state) {
    return std::ranges::any_of(recorded, [&](const State& offered) {
      return Offers(answer, offered) && !HasOtherToOffer(stored, {state}, offered);
    });
  };
  for (const State& state : WithRevision(stored.restorable, revision)) {
    if (!Offers(answer, state) && !is_hidden(state)) {
      Fail(15, fmt::format("{} does not offer state {}: {}", question, state.second,
                           base::Message(answer.state.status())));
    }
    Expect(Read(revision, timeline, DigestOf(revision, states_[state.second])), state,
           "the chosen state of " + question);
  }
}

void PastChecker::AskEveryTimeline(int64_t revision) {
  const catalog::Timeline current = backups_->inventory().timelines.back();
  std::set<State> recorded, restorable;
  for (const auto& [timeline, stored] : stored_) {
    for (const State& state : WithRevision(stored.recorded, revision)) recorded.insert(state);
    for (const State& state : WithRevision(stored.restorable, revision)) restorable.insert(state);
  }
  const std::string question = fmt::format("revision {}", revision);
  const Answer answer = Read(revision, std::nullopt);
  const auto disputes_it = [&](const auto& one) {
    return IsDisputed(one.first, *recorded.begin());
  };
  if (recorded.size() == 1 && stored_.at(current).restorable.contains(*recorded.begin()) &&
      (answer.state.ok() || std::ranges::none_of(stored_, disputes_it))) {
    Expect(answer, *recorded.begin(), question);
  }
  if (!answer.state.ok() || !catalog::IsUnaccepted(backups_->inventory(), current)) return;
  const auto has_other = [&](const auto& one) {
    return HasOtherToOffer(one.second, WithRevision(one.second.restorable, revision),
                           *answer.state);
  };
  if (restorable.size() > 1 && std::ranges::any_of(stored_, has_other))
    Fail(15, question + " has two states, and one is given before anybody has chosen");
}

// Once a keeper has backed up other writes of the real cluster beside it, on another timeline.
void PastChecker::ExpectNoClone(const Answer& latest) {
  const auto had = [&](bool clone, const State& state) {
    return std::ranges::any_of(histories, [&](const History& history) {
      return history.writer.empty() != clone && Has(history, state);
    });
  };
  const catalog::Inventory& inventory = backups_->inventory();
  const auto began = catalog::Timetable(inventory, inventory.timelines.back()).begin();
  const bool competes = std::ranges::any_of(stored_, [&](const auto& stored) {
    const catalog::Histories on_it(inventory, stored.first);
    const catalog::Recording* last = ops::SeenLast(on_it.recordings());
    return stored.first != inventory.timelines.back() && last != nullptr && began.has_value() &&
           last->EndedAt() > *began + catalog::kClocksApart &&
           !had(/*clone=*/true, StateOf(SenderOf(last->back()), last->last));
  });
  if (!competes) return;
  ++probes["clusters beside the current timeline"];
  if (latest.state.ok() && !had(/*clone=*/false, *latest.state))
    Fail(15, "`latest` gives a clone's data without asking");
}

void PastChecker::AskLatest() {
  const catalog::Timeline current = backups_->inventory().timelines.back();
  const Stored& stored = stored_.at(current);
  const auto goes_on = [&](const State& end) {
    return std::ranges::any_of(stored.ends, [&](const auto& other) {
      return other.second.first > end.first && StateOf(*other.first, end.first) == end;
    });
  };
  // When the first history began that has a state.
  const auto began = [&](const State& state) {
    catalog::Time first = catalog::Time::max();
    for (const auto& [history, end] : stored.ends) {
      if (Has(*history, state)) first = std::min(first, history->began);
    }
    return first;
  };
  std::optional<catalog::Time> forked;  // the last time
  for (const auto& [history, end] : stored.ends) {
    const std::vector<State> states = WithRevision(stored.recorded, end.first);
    if (states.size() < 2 || goes_on(end)) continue;
    for (const State& state : states) forked = std::max(forked, std::optional(began(state)));
  }
  const Answer answer = Read(catalog::Latest{}, std::nullopt);
  ExpectNoClone(answer);
  if (!forked.has_value()) {
    if (answer.state.ok() && !stored.restorable.empty() &&
        answer.state->first < stored.restorable.rbegin()->first) {
      Fail(15, fmt::format("`latest` gives the earlier revision {}", answer.state->first));
    }
    return;
  }
  // A revert that the voters could not confirm is reported as a dispute, which a person accepts.
  // That does not speak for a history that began after members had agreed again.
  catalog::Time agreed{0};
  for (const catalog::Object* o : catalog::PartsOf(backups_->inventory(), current).fulls) {
    if (o->Proven() && o->last_seen.to < *forked) agreed = std::max(agreed, o->last_seen.to);
  }
  const bool accepted = std::ranges::any_of(backups_->inventory().objects, [&](const auto& o) {
    return o.timeline == current && catalog::IsDistrusted(o) && o.last_seen.to >= agreed;
  });
  if (accepted) return;
  ++probes["current timelines with two histories"];
  if (answer.state.ok()) Fail(15, "`latest` gives one of two histories without asking");
}

// A segment of a run with digests that had begun by then, and went on.
const catalog::Object* PastChecker::WatcherAt(const History& history, catalog::Time time) const {
  const auto& objects = backups_->inventory().objects;
  const auto is_proven = [](const catalog::Object& o) {
    return o.kind == catalog::Kind::kSegment && catalog::Usable(o) && o.state_before != 0;
  };
  for (const catalog::Object& o : objects) {
    if (!is_proven(o) || o.first_seen.to > time || &SenderOf(o) != &history) continue;
    const auto follows = [&](const catalog::Object& next) {
      return is_proven(next) && next.run == o.run && next.first_revision == o.last_revision + 1 &&
             next.first_seen.to > time;
    };
    if (time < o.last_seen.to || std::ranges::any_of(objects, follows)) return &o;
  }
  return nullptr;
}

// Whether another history has recorded the watcher's very states on the other side of `time`. By
// the digests that is one history, with a wrong clock or a clone.
bool PastChecker::IsDatedTwice(const catalog::Object& watcher, int64_t revision,
                               catalog::Time time) {
  const History& history = SenderOf(watcher);
  return std::ranges::any_of(backups_->inventory().objects, [&](const catalog::Object& o) {
    const bool full = o.kind == catalog::Kind::kFull;
    if ((!full && o.kind != catalog::Kind::kSegment) || &SenderOf(o) == &history) return false;
    if (o.last_seen.to <= time)
      return o.last_revision > revision && Has(history, StateOf(SenderOf(o), revision));
    return o.timeline == watcher.timeline &&
           (full ? o.last_revision < revision : o.first_revision <= revision) &&
           Has(history, StateOf(SenderOf(o), std::min(o.last_revision, revision)));
  });
}

// As if its cluster had run beside that of `own`, unwatched.
bool PastChecker::AnotherTimelineGoesOn(const catalog::Timeline& own, catalog::Time time) const {
  return std::ranges::any_of(stored_, [&](const auto& other) {
    const catalog::Timetable times(backups_->inventory(), other.first);
    return other.first != own && times.begin().value_or(time) < time &&
           time < times.end().value_or(time);
  });
}

void PastChecker::AskTime(catalog::Time time) {
  const std::string question = "the time " + catalog::TimeText(time);
  struct Running {
    const History* history;
    State state;
  };
  std::vector<Running> running, watched;
  bool clock_in_doubt = false, seems_a_clone = false;
  for (const History& history : histories) {
    if (time < history.began || history.ended <= time) continue;
    const auto newest =
        std::find_if(history.revisions().rbegin(), history.revisions().rend(),
                     [&](const auto& revision) { return WallOf(revision.second) <= time; });
    running.push_back({&history, StateOf(history, newest->first)});
    const catalog::Object* watcher = WatcherAt(history, time);
    const auto restores = [&](const auto& stored) {
      return stored.second.restorable.contains(running.back().state);
    };
    if (watcher != nullptr && std::ranges::any_of(stored_, restores)) {
      if (!restores(*stored_.find(watcher->timeline)))
        ++probes["watched times that only another timeline restores"];
      watched.push_back(running.back());
      clock_in_doubt |= IsDatedTwice(*watcher, newest->first, time);
      seems_a_clone |= AnotherTimelineGoesOn(watcher->timeline, time);
    }
  }
  if (!watched.empty()) ++probes["times that a run has watched"];
  for (const Running& one : running) {
    Trace("at {} history {} had revision {}; {} watched", catalog::TimeText(time),
          one.history - histories.data(), one.state.first, watched.size());
  }
  const Answer answer = Read(time, std::nullopt);

  if (!answer.state.ok()) {
    if (watched.empty()) return;
    const auto is_offered = [&](const Running& one) { return Offers(answer, one.state); };
    if (!(running.size() > 1 || seems_a_clone || clock_in_doubt) ||
        std::ranges::none_of(watched, is_offered)) {
      return Expect(answer, watched.front().state, question);
    }
    if (running.size() == 1) ++probes["allowed: a choice for a watched time"];
    return;
  }
  const State& given = *answer.state;
  if (!WasReal(given, time))
    return Fail(15, fmt::format("{} gives the later revision {}", question, given.first));
  if (watched.size() > 1 && !Has(*watched[0].history, watched[1].state) &&
      !Has(*watched[1].history, watched[0].state)) {
    return Fail(15, question + " has two watched states, and one is given without asking");
  }
  if (std::ranges::count(running, given, &Running::state) > 0) return;

  if (!watched.empty()) return Expect(answer, watched.front().state, question);
  const bool in_error_bar = std::ranges::any_of(running, [&](const Running& one) {
    return given.first < one.state.first && one.state.first <= answer.possibly;
  });
  ++probes["unwatched times that give an earlier state"];
  if (!answer.unwatched && !in_error_bar)
    Fail(15, fmt::format("{} gives the earlier revision {} without a word", question, given.first));
}

// A write may be on its way to the keeper, so an earlier state is right too.
void PastChecker::AskBusyTime(catalog::Time time) {
  const Answer answer = Read(time, std::nullopt);
  if (answer.state.ok() && !WasReal(*answer.state, time)) {
    Fail(15, fmt::format("the time {} gives the later revision {}", catalog::TimeText(time),
                         answer.state->first));
  }
}

void PastChecker::ExpectNothingLost() {
  std::set<State> restorable, kept;
  for (const auto& [timeline, stored] : stored_) {
    restorable.insert(stored.restorable.begin(), stored.restorable.end());
    kept.merge(StoredOn(timeline, Disputed::kCounted).restorable);
  }
  for (const State& state : std::exchange(was_restorable_, restorable)) {
    if (kept.contains(state) || WasReal(state, world_.site.time.Wall() - kWindow)) continue;
    Fail(4, fmt::format("state {} of revision {} is in the window, and no longer restorable",
                        state.second, state.first));
  }
}

void PastChecker::Ask(size_t count) {
  const bool was_checking = std::exchange(world_.site.checking, true);
  if (Load()) {
    ExpectNothingLost();
    AskLatest();
    for (; moments_asked_ < moments_.size(); ++moments_asked_) AskTime(moments_[moments_asked_]);
    for (size_t i = 0; i < count; ++i) {
      const auto& [timeline, stored] = DrawFrom(stored_, random_);
      // Retention has left few of the earlier ones.
      const auto recent = std::ranges::lower_bound(moments_, world_.site.time.Wall() - kWindow);
      if (recent != moments_.end()) {
        const std::span<const catalog::Time> moments(recent, moments_.end());
        AskTime(DrawFrom(moments, random_));
        AskTime(DrawFrom(moments_, random_));
        AskBusyTime(DrawFrom(moments, random_) - std::chrono::milliseconds(random_.Below(30'000)));
      }
      if (stored.recorded.empty()) continue;
      // A state, so that revisions with two are drawn more often.
      const int64_t revision = DrawFrom(stored.recorded, random_).first;
      AskRevision(timeline, revision);
      if (i % 2 == 0) AskEveryTimeline(revision);
    }
  }
  world_.site.checking = was_checking;
}

void PastChecker::ExpectAllProven() {
  const bool was_checking = std::exchange(world_.site.checking, true);
  const ModelCluster& cluster = world_.site.cluster;
  const auto& revisions = cluster.eras().back().revisions;
  if (!Load()) Fail(9, "all is well, and there are no backups");
  for (auto one = revisions.lower_bound(cluster.committed().compacted);
       one != revisions.end() && !violation.has_value(); ++one) {
    if (WallOf(one->second) <= world_.site.time.Wall() - kWindow) continue;
    const State state = StateOf(one->first, one->second.keys);
    const auto holder = std::ranges::find_if(
        stored_, [&](const auto& stored) { return stored.second.restorable.contains(state); });
    ++probes["revisions that must be proven"];
    if (holder == stored_.end()) {
      Fail(15, fmt::format("revision {} stays unproven beside a healthy keeper", one->first));
    } else if (random_.OneIn(4)) {
      Expect(Read(one->first, holder->first, DigestOf(one->first, one->second.keys)), state,
             fmt::format("the cluster's revision {}", one->first));
    }
  }
  if (!violation.has_value()) {
    Expect(Read(catalog::Latest{}, std::nullopt),
           StateOf(revisions.rbegin()->first, revisions.rbegin()->second.keys),
           "`latest`, with every alarm accepted,");
  }
  world_.site.checking = was_checking;
}

}  // namespace keeper_sim
