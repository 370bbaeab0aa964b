// When backups were taken, for retention: never earlier than they really were, as far as a wrong
// clock can be seen in the catalog. Immutable, so any thread; valid while the inventory is
// unchanged.
//
// Timelines and revisions have an order that needs no clock. A date is doubted if it is before that
// of something earlier in this order, or in the future. Either of two contradicting clocks may be
// the wrong one, so a doubted date is only ever moved up to the next one that is not.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <unordered_map>
#include <vector>

#include "catalog/inventory.h"

namespace catalog {

class Dates {
 public:
  Dates(Time now, const Inventory& inventory);

  // The object's own date, or the corrected one if that is later.
  Time Of(const Object& object) const;
  // Whether its date is doubted and nothing that followed it tells a better one.
  bool Unknown(const Object& object) const;
  bool AnyCorrected() const { return !corrected_.empty(); }

  // The newest revision that was surely there at `time`; 0: none.
  int64_t SurelyAt(const Timeline& timeline, Time time) const;
  // Whether the timeline may have been seen at `time` or later.
  bool Reaches(const Timeline& timeline, Time time) const;

  // The newest date that is not doubted; `now` if there is none.
  Time newest() const { return newest_; }
  // The time `span` before newest(). A time without any backup counts for a day at most. Unless the
  // `clock_is_right`, the longest one above an hour counts for nothing: it may be a jump ahead.
  Time Before(Time span, bool clock_is_right) const;

 private:
  // `revision` was there by `seen.to`.
  struct Sighting {
    int64_t revision = 0;
    Seen seen;
    const Object* object = nullptr;  // that it dates
    enum class By { kArchive, kSnapshot, kHeartbeat } by = By::kArchive;
    bool doubted = false;
  };
  void Doubt(std::vector<Sighting>* sightings, Time* floor) const;
  void Correct(std::vector<Sighting>* sightings, std::optional<Time>* next);

  const Time now_;
  Time newest_{0};
  std::vector<Time> trusted_;  // newest first
  std::map<Timeline, std::vector<Sighting>> sightings_;
  std::unordered_map<const Object*, std::optional<Time>> corrected_;
};

}  // namespace catalog
