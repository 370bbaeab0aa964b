#include "catalog/dates.h"

#include <algorithm>
#include <functional>
#include <string>
#include <tuple>
#include <utility>

#include "catalog/bundles.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"

namespace catalog {
namespace {

constexpr Time kSilenceMax = std::chrono::hours(24);
constexpr Time kJumpMin = std::chrono::hours(1);

}  // namespace

Dates::Dates(Time now, const Inventory& inventory) : now_(now) {
  using By = Sighting::By;
  for (const Object& object : inventory.objects) {
    if (object.kind != Kind::kFull && object.kind != Kind::kSegment) continue;
    const By by = object.kind == Kind::kFull ? By::kSnapshot : By::kArchive;
    std::vector<Sighting>& sightings = sightings_[object.timeline];
    if (by == By::kArchive) sightings.push_back({object.first_revision, object.first_seen});
    sightings.push_back({object.last_revision, SeenOf(object), &object, by});
  }
  for (const auto& [timeline, watched] : inventory.watched) {
    const auto& [revision, at] = watched;
    sightings_[timeline].push_back({revision, {at, at}, nullptr, By::kHeartbeat});
  }

  const std::vector<Timeline> timelines = TimelinesOf(inventory);
  Time floor{0};
  for (const Timeline& timeline : timelines) {
    std::vector<Sighting>& sightings = sightings_[timeline];
    std::erase_if(sightings, [](const Sighting& one) { return one.revision <= 0; });
    std::ranges::stable_sort(sightings, [](const Sighting& a, const Sighting& b) {
      return std::tie(a.revision, a.by) < std::tie(b.revision, b.by);
    });
    Doubt(&sightings, &floor);
    for (const Sighting& one : sightings) {
      if (!one.doubted) trusted_.push_back(one.seen.to);
    }
  }
  std::ranges::sort(trusted_, std::greater<>());
  newest_ = trusted_.empty() ? now : trusted_.front();

  std::optional<Time> next;
  for (auto timeline = timelines.rbegin(); timeline != timelines.rend(); ++timeline) {
    Correct(&sightings_[*timeline], &next);
  }
  for (const HostBundles& host : BundlesByHost(inventory)) {
    std::vector<Sighting> bundles;
    for (const Object* bundle : host.all) bundles.push_back({0, SeenOf(*bundle), bundle});
    floor = Time(0);
    next.reset();
    Doubt(&bundles, &floor);
    Correct(&bundles, &next);
  }
}

// `floor` is the latest time that is known to precede the next sighting.
void Dates::Doubt(std::vector<Sighting>* sightings, Time* floor) const {
  // Snapshots of one revision are in order only within the log of one writer.
  std::map<std::string, Time> by_writer;
  int64_t revision = 0;
  Time after_revision = *floor;
  for (Sighting& one : *sightings) {
    if (one.revision != revision) {
      revision = one.revision;
      *floor = after_revision;
      by_writer.clear();
    }
    Time& own = one.by == Sighting::By::kSnapshot ? by_writer[*one.object->writer] : *floor;
    const Time earliest = std::max({*floor, own, Time(1)});
    one.doubted = one.seen.to < earliest || one.seen.to > now_;
    if (one.doubted) {
      one.seen.from = earliest;
    } else {
      own = std::max(own, one.seen.from);
      after_revision = std::max(after_revision, one.seen.from);
    }
  }
  *floor = after_revision;
}

// `next` is the first date after these sightings that is not doubted.
void Dates::Correct(std::vector<Sighting>* sightings, std::optional<Time>* next) {
  for (auto one = sightings->rbegin(); one != sightings->rend(); ++one) {
    if (!one->doubted) {
      *next = one->seen.to;
      continue;
    }
    const std::optional<Time> date =
        next->has_value() ? std::optional(std::max(**next, one->seen.from)) : std::nullopt;
    if (one->object != nullptr) corrected_[one->object] = date;
    one->seen.to = date.value_or(Time::max());
  }
}

Time Dates::Of(const Object& object) const {
  const auto corrected = corrected_.find(&object);
  const Time own = SeenOf(object).to;
  return corrected == corrected_.end() ? own : std::max(own, corrected->second.value_or(now_));
}

bool Dates::Unknown(const Object& object) const {
  const auto corrected = corrected_.find(&object);
  return corrected != corrected_.end() && !corrected->second.has_value();
}

int64_t Dates::SurelyAt(const Timeline& timeline, Time time) const {
  int64_t newest = 0;
  for (const Sighting& one : sightings_.at(timeline)) {
    // A heartbeat says only that nothing later was there.
    if (one.by != Sighting::By::kHeartbeat && one.seen.to <= time) newest = one.revision;
  }
  return newest;
}

bool Dates::Reaches(const Timeline& timeline, Time time) const {
  return std::ranges::any_of(sightings_.at(timeline),
                             [&](const Sighting& one) { return one.seen.to >= time; });
}

Time Dates::Before(Time span, bool clock_is_right) const {
  Time at = newest_;
  Time longest{0};
  for (const Time date : trusted_) {
    Time counted = std::min(at - date, kSilenceMax);
    if (!clock_is_right && counted > std::max(longest, kJumpMin)) std::swap(counted, longest);
    if (counted >= span) break;
    span -= counted;
    at = date;
  }
  return at - span;
}

}  // namespace catalog
