// The objects of one kind that wait for one store, and which of them may start now. Uploads overlap
// while the store works; after a failure they go one at a time, with growing pauses. Not
// thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "base/clock.h"

namespace depot {

template <typename Item>
class Lane {
 public:
  // More would gain nothing, and on a slow link all would miss their deadlines together.
  static constexpr uint64_t kOverlapBytesMax = uint64_t{4} << 20;

  struct Entry {
    Item item;
    uint64_t bytes = 0;
    uint64_t place = 0;         // in the order of uploads while the store works
    bool failed_first = false;  // its failure has once ended a run of successes
  };

  Lane(size_t width, base::Duration retry_min, base::Duration retry_max)
      : width_(width), retry_min_(retry_min), retry_max_(retry_max) {}

  void Add(Item item, uint64_t bytes) { entries_.push_back({std::move(item), bytes, ++places_}); }

  // Whether it was waiting. An upload of it that has started still needs Finish().
  bool Remove(const Item& item) {
    const auto found = std::ranges::find(entries_, item, &Entry::item);
    if (found == entries_.end()) return false;
    entries_.erase(found);
    if (entries_.empty()) error_.clear();
    return true;
  }

  std::optional<Item> Start() {
    if (started_.size() >= (works_ ? width_ : 1)) return std::nullopt;
    const auto next = std::ranges::find_if(
        entries_, [&](const Entry& one) { return !started_.contains(one.item); });
    if (next == entries_.end()) return std::nullopt;
    uint64_t bytes = next->bytes;
    for (const auto& other : started_) bytes += other.second;
    if (!started_.empty() && bytes > kOverlapBytesMax) return std::nullopt;
    started_[next->item] = next->bytes;
    return next->item;
  }

  // Of a started item. Returns how long to pause before Finish().
  base::Duration Fail(const Item& item, std::string error) {
    // What fails for a reason of its own must not hold up what stands behind it.
    if (const auto entry = std::ranges::find(entries_, item, &Entry::item);
        entry != entries_.end()) {
      if (works_ && std::exchange(entry->failed_first, true)) entry->place = ++places_;
      std::rotate(entry, entry + 1, entries_.end());
    }
    if (!entries_.empty()) error_ = std::move(error);
    works_ = false;
    // Uploads that fail together count once.
    if (started_.size() == 1) pause_ *= 2;
    return pause_ = std::clamp(pause_, retry_min_, retry_max_);
  }

  void Succeed() {
    // Nothing after the oldest missing segment can be restored.
    if (!works_) std::ranges::sort(entries_, {}, &Entry::place);
    works_ = true;
    error_.clear();
    pause_ = {};
  }

  void Finish(const Item& item) { started_.erase(item); }

  size_t width() const { return width_; }
  size_t started() const { return started_.size(); }
  const std::deque<Entry>& entries() const { return entries_; }  // also those that have started
  const std::string& error() const { return error_; }            // of the last attempt

 private:
  const size_t width_;
  const base::Duration retry_min_, retry_max_;
  std::deque<Entry> entries_;
  std::map<Item, uint64_t> started_;  // with their sizes
  uint64_t places_ = 0;
  bool works_ = false;
  std::string error_;
  base::Duration pause_{0};
};

}  // namespace depot
