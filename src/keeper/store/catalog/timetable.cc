#include "catalog/timetable.h"

#include <algorithm>

#include "base/time_text.h"

namespace catalog {
namespace {

// Only the ends of segments and blocks show a difference, so it counts for a while before.
constexpr Time kSkewLasts = std::chrono::minutes(10);

bool Given(const Seen& seen) { return seen.to > Time(0); }

}  // namespace

Seen SeenOf(const Object& object) {
  return Given(object.last_seen) ? object.last_seen : object.first_seen;
}

std::string TimeText(Time time) {
  const bool whole = time % std::chrono::seconds(1) == Time(0);
  return base::Rfc3339(time, whole ? 0 : 3);
}

Timetable::Timetable(const Inventory& inventory, const Timeline& timeline,
                     bool (*is_left_out)(const Object&))
    : Timetable(inventory, timeline, is_left_out, {}) {}

Timetable Timetable::AsOf(const Inventory& inventory, const Timeline& timeline, Time time) {
  Timetable times(inventory, timeline);
  while (true) {
    const auto skew = std::ranges::find_if(times.skews_, [&](const Skew& one) {
      return time <= one.at && one.at - one.by - kSkewLasts <= time;
    });
    if (skew == times.skews_.end()) return times;
    std::set<std::string> behind = times.writers_behind_;
    behind.insert(*skew->behind);
    Timetable without(inventory, timeline, nullptr, std::move(behind));
    // The clock that is ahead saw nothing of that time.
    if (without.begin().value_or(Time::max()) > time) {
      times.clocks_differ_by_ = std::max(times.clocks_differ_by_, skew->by);
      return times;
    }
    without.clocks_differ_by_ = std::max(times.clocks_differ_by_, skew->by);
    without.newest_revision_ = times.newest_revision_;
    times = std::move(without);
  }
}

Timetable::Timetable(const Inventory& inventory, const Timeline& timeline,
                     bool (*is_left_out)(const Object&), std::set<std::string> writers_behind)
    : writers_behind_(std::move(writers_behind)) {
  for (const Object& object : inventory.objects) {
    if (object.timeline != timeline || (is_left_out != nullptr && is_left_out(object))) continue;
    if (!Ignores(object)) AddObject(object);
  }
  if (const auto watched = inventory.watched.find(timeline); watched != inventory.watched.end()) {
    const auto& [revision, time] = watched->second;
    const Seen seen{.from = time, .to = time};
    if (revision > 0 && writers_behind_.empty())
      looks_.push_back({revision, revision + 1, seen, revision, seen, {}, /*saw_it=*/false});
  }
  if (const auto up_to = inventory.pruned_up_to.find(timeline);
      up_to != inventory.pruned_up_to.end()) {
    newest_revision_ = std::max(newest_revision_, up_to->second);
  }
  for (const Hole& hole : inventory.holes) {
    if (hole.timeline != timeline) continue;
    // A hole says that its revisions existed, whatever became of them, and until when they did not.
    newest_revision_ = std::max(newest_revision_, hole.last_revision);
    const int64_t before = hole.first_revision - 1;
    const Seen seen{.from = hole.from, .to = hole.from};
    if (Given(seen) && writers_behind_.empty())
      looks_.push_back({before, before + 1, seen, before, seen, {}, /*saw_it=*/false});
  }
  Settle();
}

void Timetable::AddObject(const Object& object) {
  const Seen last = SeenOf(object);
  if (object.kind == Kind::kFull && object.last_revision > 0) {
    newest_revision_ = std::max(newest_revision_, object.last_revision);
    const int64_t own = object.last_revision;
    if (Given(last)) looks_.push_back({own, own + 1, last, own, last, object.writer});
  } else if (object.kind == Kind::kSegment && object.first_revision > 0 &&
             object.first_revision <= object.last_revision) {
    newest_revision_ = std::max(newest_revision_, object.last_revision);
    const int64_t first = object.first_revision;
    const Seen began = Given(object.first_seen) ? object.first_seen : last;
    if (Given(object.first_seen))
      looks_.push_back({first, first, began, first, began, object.writer});
    if (Given(last)) {
      looks_.push_back(
          {object.last_revision, object.last_revision, last, first, began, object.writer});
    }
  }
}

void Timetable::Settle() {
  const auto by_revision = [](const auto& a, const auto& b) {
    return a.revision != b.revision ? a.revision < b.revision : a.time < b.time;
  };
  for (const Look& look : looks_) {
    newest_revision_ = std::max(newest_revision_, look.there);
    if (look.saw_it) there_.push_back({look.there, look.seen.to, look.writer});
  }
  std::sort(there_.begin(), there_.end(), by_revision);
  for (size_t i = there_.size(); i-- > 1;) {
    if (there_[i].time < there_[i - 1].time)
      there_[i - 1] = {there_[i - 1].revision, there_[i].time, there_[i].writer};
  }
  std::sort(looks_.begin(), looks_.end(), [](const Look& a, const Look& b) {
    return a.not_there != b.not_there ? a.not_there < b.not_there : a.seen.from < b.seen.from;
  });
  const auto below = [](const There& there, int64_t value) { return there.revision < value; };
  Time latest{0};
  std::vector<Look> set_back;
  for (const Look& look : looks_) {
    const auto there = std::lower_bound(there_.begin(), there_.end(), look.not_there, below);
    const bool differ = there != there_.end() && there->time < look.seen.from;
    if (!differ) latest = std::max(latest, look.seen.from);
    not_there_.push_back({look.not_there, latest, std::nullopt});
    if (differ) not_there_.back().by = look.seen.to;
    if (differ && look.seen.from - there->time > kClocksApart) {
      set_back.push_back(look);
      const Time by = look.seen.from - there->time;
      if (!look.writer.empty() && !there->writer.empty() && *look.writer != *there->writer &&
          by <= kWriterSkewMax) {
        skews_.push_back({look.seen.from, by, there->writer});
      }
      continue;
    }
    // A look may have begun by the right clock and ended by one that was ahead for a while.
    const auto next = std::lower_bound(there_.begin(), there_.end(), look.there + 1, below);
    if (next == there_.end() || look.seen.to - next->time <= kClocksApart) {
      end_ = std::max(end_.value_or(look.seen.to), look.seen.to);
    }
  }
  looks_ = std::move(set_back);
}

Seen Timetable::Of(int64_t revision) const {
  Seen seen{.from = Time(0), .to = Time::max()};
  const auto below = [](const auto& fact, int64_t value) { return fact.revision < value; };
  const auto there = std::lower_bound(there_.begin(), there_.end(), revision, below);
  if (there != there_.end()) seen.to = there->time;
  const auto after = std::lower_bound(not_there_.begin(), not_there_.end(), revision + 1, below);
  if (after == not_there_.begin()) return seen;
  const NotThere& last = *std::prev(after);
  seen.from = last.time;
  // Where it was seen by a clock that was set back since, both say when.
  if (last.by.has_value()) seen.to = std::max(seen.to, *last.by);
  return seen;
}

int64_t Timetable::SurelyAt(Time time) const {
  const auto later = std::partition_point(there_.begin(), there_.end(),
                                          [&](const There& fact) { return fact.time <= time; });
  const int64_t newest = later == there_.begin() ? 0 : std::prev(later)->revision;
  return std::min(newest, SurelyBySetBackClock(time).value_or(newest));
}

// The least that any of them says; nothing where none showed `time`.
std::optional<int64_t> Timetable::SurelyBySetBackClock(Time time) const {
  std::optional<int64_t> least;
  for (size_t i = 0; i < looks_.size();) {
    // From one look to the next such a clock went on, or it was set back once more.
    const size_t begin = i++;
    while (i < looks_.size() && looks_[i - 1].seen.from <= looks_[i].seen.from) ++i;
    if (time < looks_[begin].began.from || looks_[i - 1].seen.to <= time) continue;
    int64_t there = looks_[begin].began_there - 1;
    for (size_t look = begin; look < i; ++look) {
      if (looks_[look].began.to <= time) there = std::max(there, looks_[look].began_there);
      if (looks_[look].seen.to <= time) there = std::max(there, looks_[look].there);
    }
    least = std::min(least.value_or(there), there);
  }
  return least;
}

int64_t Timetable::PossiblyAt(Time time) const {
  const auto excluded =
      std::partition_point(not_there_.begin(), not_there_.end(),
                           [&](const NotThere& fact) { return fact.time <= time; });
  const int64_t newest = excluded == not_there_.end() ? newest_revision_ : excluded->revision - 1;
  return std::max(SurelyAt(time), std::min(newest, newest_revision_));
}

std::optional<Time> Timetable::begin() const {
  return there_.empty() ? std::nullopt : std::optional(there_.front().time);
}

std::optional<Time> Timetable::end() const { return end_; }

}  // namespace catalog
