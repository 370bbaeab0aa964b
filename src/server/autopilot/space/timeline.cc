#include "space/timeline.h"

#include <algorithm>
#include <cmath>
#include <iterator>

namespace space {

void Timeline::Add(const Point& point) {
  if (!points_.empty() && point.revision == points_.back().revision &&
      point.history_bytes == points_.back().history_bytes) {
    return;
  }
  if (points_.size() == kPointsMax) {
    // Of the older half, drop the point whose neighbours are closest.
    const auto span = [this](size_t i) {
      return points_[i + 1].history_bytes - points_[i - 1].history_bytes;
    };
    size_t best = 1;
    for (size_t i = 2; i < kPointsMax / 2; ++i) {
      if (span(i) < span(best)) best = i;
    }
    points_.erase(points_.begin() + static_cast<std::ptrdiff_t>(best));
  }
  points_.push_back(point);
}

int64_t Timeline::RevisionAt(base::Duration time) const {
  const auto later = std::partition_point(points_.begin(), points_.end(),
                                          [time](const Point& p) { return p.time <= time; });
  return later == points_.begin() ? 0 : std::prev(later)->revision;
}

int64_t Timeline::RevisionWith(int64_t history_bytes) const {
  return Interpolate(&Point::history_bytes, &Point::revision, history_bytes);
}

int64_t Timeline::HistoryAt(int64_t revision) const {
  return Interpolate(&Point::revision, &Point::history_bytes, revision);
}

int64_t Timeline::Interpolate(int64_t Point::*from, int64_t Point::*to, int64_t value) const {
  if (points_.empty()) return 0;
  const auto high = std::partition_point(points_.begin(), points_.end(),
                                         [&](const Point& p) { return p.*from < value; });
  if (high == points_.begin()) return points_.front().*to;
  if (high == points_.end()) return points_.back().*to;
  const Point& a = *std::prev(high);
  const Point& b = *high;
  const double part = static_cast<double>(value - a.*from) / static_cast<double>(b.*from - a.*from);
  return a.*to + static_cast<int64_t>(std::ceil(part * static_cast<double>(b.*to - a.*to)));
}

}  // namespace space
