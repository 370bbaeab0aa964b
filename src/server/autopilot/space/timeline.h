// Relates time, revisions and the bytes of history that a compaction at a revision would have
// removed in all. It keeps a bounded number of points, fewer of the distant past, and interpolates
// between them. A plain value; not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "base/clock.h"

namespace space {

class Timeline {
 public:
  static constexpr size_t kPointsMax = 1024;

  struct Point {
    base::Duration time{};
    int64_t revision = 0;
    int64_t history_bytes = 0;
  };
  // Requires that no field is below that of the point before.
  void Add(const Point& point);
  size_t size() const { return points_.size(); }

  // Returns a revision that the store had reached at `time`; 0 if none is known.
  int64_t RevisionAt(base::Duration time) const;
  // Returns the lowest revision with that much history, or else the last one.
  int64_t RevisionWith(int64_t history_bytes) const;
  int64_t HistoryAt(int64_t revision) const;

 private:
  int64_t Interpolate(int64_t Point::*from, int64_t Point::*to, int64_t value) const;

  std::vector<Point> points_;
};

}  // namespace space
