#include "ledger/timeline_order.h"

#include <algorithm>
#include <chrono>
#include <deque>
#include <utility>

#include "catalog/breaks.h"

namespace ledger {
namespace {

constexpr Time kTwinsBeginWithin = std::chrono::minutes(1);

}  // namespace

std::map<catalog::Timeline, Time> BeginningTimes(
    const std::map<catalog::Timeline, Beginning>& beginnings) {
  std::map<catalog::Timeline, Time> began;
  std::map<catalog::Timeline, catalog::Timeline> follows;
  for (const auto& [timeline, beginning] : beginnings) {
    began[timeline] = beginning.at;
    if (beginning.follows.has_value()) follows.emplace(timeline, *beginning.follows);
  }
  // Each round sets one more of a chain right; logs that contradict each other end it too.
  for (size_t round = 0; round < follows.size(); ++round) {
    for (const auto& [timeline, before] : follows) {
      const auto earlier = began.find(before);
      if (earlier == began.end() || earlier->second == Time::max()) continue;
      Time& own = began.at(timeline);
      own = std::max(own, earlier->second + Time(1));
    }
  }
  return began;
}

void SortByBeginning(const std::map<catalog::Timeline, Beginning>& beginnings,
                     std::vector<catalog::Timeline>* timelines) {
  std::map<catalog::Timeline, Time> began = BeginningTimes(beginnings);
  for (const catalog::Timeline& timeline : *timelines) began.emplace(timeline, Time::max());
  std::stable_sort(timelines->begin(), timelines->end(),
                   [&](const auto& a, const auto& b) { return began.at(a) < began.at(b); });
}

void PutEmptyTwinsFirst(const std::map<catalog::Timeline, Beginning>& beginnings,
                        catalog::Inventory* inventory) {
  std::vector<catalog::Timeline>& order = inventory->timelines;
  for (size_t i = 1; i < order.size(); ++i) {
    const auto own = beginnings.find(order[i]);
    const auto before = beginnings.find(order[i - 1]);
    if (own == beginnings.end() || before == beginnings.end()) continue;
    const bool twins = own->second.blind && before->second.blind &&
                       order[i].cluster_id == order[i - 1].cluster_id &&
                       own->second.at - before->second.at < kTwinsBeginWithin;
    const auto has_snapshot = [&](const catalog::Timeline& timeline) {
      return catalog::NewestSnapshot(*inventory, timeline) != nullptr;
    };
    if (twins && !has_snapshot(order[i]) && has_snapshot(order[i - 1]))
      std::swap(order[i - 1], order[i]);
  }
}

void SortByTimeline(catalog::Inventory* inventory) {
  std::map<catalog::Timeline, size_t> rank;
  for (const catalog::Timeline& timeline : inventory->timelines)
    rank.emplace(timeline, rank.size());
  const auto before = [&](const catalog::Object& a, const catalog::Object& b) {
    return a.timeline != b.timeline && rank[a.timeline] < rank[b.timeline];
  };
  std::deque<catalog::Object>& objects = inventory->objects;
  if (!std::is_sorted(objects.begin(), objects.end(), before)) {
    std::stable_sort(objects.begin(), objects.end(), before);
  }
}

}  // namespace ledger
