#include "mvcc/watch_hub.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "mvcc/store.h"
#include "mvcc/store_impl.h"

namespace mvcc {
namespace {

// A revision with more events is left to the groups' own threads to look through.
constexpr size_t kSiftedEventsMax = 16;

bool MayConcern(const IntervalTree<bool>& interests, const EventBatch& batch) {
  if (interests.empty()) return false;
  return batch.events.size() > kSiftedEventsMax ||
         std::any_of(batch.events.begin(), batch.events.end(),
                     [&](const Event& event) { return interests.Any(event.key); });
}

}  // namespace

WatchHub::WatchHub(Store& store, WatchHubOptions options)
    : store_(store),
      options_(options),
      window_first_(store.current_revision() + 1),
      last_(store.current_revision()) {
  CHECK(store_.impl_->hub == nullptr);
  store_.impl_->hub = this;
}

WatchHub::~WatchHub() {
  CHECK(groups_.empty());
  store_.impl_->hub = nullptr;
}

void WatchHub::Join(WatcherGroup* group) {
  std::scoped_lock lock(groups_mutex_, mutex_);
  group->settled_ = group->position_ = last_;
  group->epoch_ = epoch_;
  groups_.push_back(group);
}

void WatchHub::Leave(WatcherGroup* group) {
  std::scoped_lock lock(groups_mutex_, mutex_);
  groups_.erase(std::find(groups_.begin(), groups_.end(), group));
}

IntervalId WatchHub::AddInterest(WatcherGroup& group, const WatchSpec& spec) {
  std::lock_guard lock(mutex_);
  // What was passed over may matter to the newcomer, which must take it for history.
  group.position_ = std::max(group.position_, group.settled_);
  return group.interests_.Add(spec.key, spec.range_end, spec.prev_kv);
}

void WatchHub::RemoveInterest(WatcherGroup& group, IntervalId id) {
  std::lock_guard lock(mutex_);
  group.interests_.Remove(id);
}

bool WatchHub::IsPreviousWanted(std::string_view key) const {
  bool wanted = false;
  std::lock_guard lock(mutex_);
  for (const WatcherGroup* group : groups_)
    group->interests_.Stab(key, [&wanted](bool prev_kv) { wanted = wanted || prev_kv; });
  return wanted;
}

void WatchHub::WakeGroups() {
  std::lock_guard lock(groups_mutex_);
  for (WatcherGroup* group : groups_) {
    if (!std::exchange(group->news_, false)) continue;
    if (!group->woken_.exchange(true, std::memory_order_seq_cst)) group->wake_();
  }
}

void WatchHub::Publish(std::shared_ptr<const EventBatch> batch) {
  events_.fetch_add(batch->events.size(), std::memory_order_relaxed);
  // What leaves the window is freed after the lock.
  std::vector<std::shared_ptr<const EventBatch>> dropped;
  std::lock_guard lock(mutex_);
  const int64_t revision = batch->first_revision;
  if (revision != last_ + 1) {
    // Revisions that nobody wanted passed unseen: the window begins anew.
    std::move(window_.begin(), window_.end(), std::back_inserter(dropped));
    window_.clear();
    window_bytes_ = 0;
    window_first_ = revision;
  }
  last_ = revision;
  for (WatcherGroup* group : groups_) {
    if (group->settled_ + 1 == revision && !MayConcern(group->interests_, *batch)) {
      group->settled_ = revision;
    } else {
      group->news_ = true;
    }
  }
  window_bytes_ += batch->buffer.size() + batch->events.size() * sizeof(Event) + sizeof(EventBatch);
  window_.push_back(std::move(batch));
  while (window_.size() > 1 &&
         (window_.size() > options_.window_revisions || window_bytes_ > options_.window_bytes)) {
    const EventBatch& oldest = *window_.front();
    window_bytes_ -=
        oldest.buffer.size() + oldest.events.size() * sizeof(Event) + sizeof(EventBatch);
    window_first_ = oldest.last_revision + 1;
    dropped.push_back(std::move(window_.front()));
    window_.pop_front();
  }
}

void WatchHub::Skip(int64_t revision) {
  std::lock_guard lock(mutex_);
  window_.clear();
  window_bytes_ = 0;
  window_first_ = revision + 1;
  last_ = revision;
  for (WatcherGroup* group : groups_) group->news_ = true;
}

void WatchHub::Reset(int64_t current_revision) {
  {
    std::lock_guard lock(mutex_);
    window_.clear();
    window_bytes_ = 0;
    window_first_ = current_revision + 1;
    last_ = current_revision;
    ++epoch_;
    for (WatcherGroup* group : groups_) group->news_ = true;
  }
  WakeGroups();
}

void WatchHub::Take(int64_t from, size_t max, Taken* taken) const {
  taken->batches.clear();
  std::lock_guard lock(mutex_);
  TakeLocked(from, max, taken);
}

void WatchHub::TakeLive(WatcherGroup& group, size_t max, Taken* taken) {
  taken->batches.clear();
  std::lock_guard lock(mutex_);
  group.position_ = std::max(group.position_, group.settled_);
  if (std::exchange(group.epoch_, epoch_) == epoch_) {
    TakeLocked(group.position_ + 1, max, taken);
  } else {
    // Not last_: it stands still while nobody watches, and the group may have joined since.
    *taken = {.last = store_.current_revision(), .gap = true};
  }
  group.settled_ = taken->gap ? taken->last : group.position_ + std::ssize(taken->batches);
}

void WatchHub::TakeLocked(int64_t from, size_t max, Taken* taken) const {
  taken->gap = false;
  taken->last = last_;
  if (from > last_) return;
  if (from < window_first_) {
    taken->gap = true;
    return;
  }
  // The window holds every revision from window_first_ to last_ once.
  const auto skip = static_cast<size_t>(from - window_first_);
  for (size_t i = skip; i < window_.size() && taken->batches.size() < max; ++i) {
    taken->batches.push_back(window_[i]);
  }
}

WatchStats WatchHub::stats() const {
  WatchStats stats;
  int64_t lowest = INT64_MAX;
  {
    std::lock_guard lock(mutex_);
    for (const WatcherGroup* group : groups_) {
      stats.watchers += group->stat_watchers_.load(std::memory_order_relaxed);
      stats.slow_watchers += group->stat_slow_.load(std::memory_order_relaxed);
      stats.delivered += group->stat_delivered_.load(std::memory_order_relaxed);
      lowest = std::min(lowest, group->stat_lowest_next_.load(std::memory_order_relaxed));
      if (!group->interests_.empty()) lowest = std::min(lowest, group->settled_ + 1);
    }
    stats.window_revisions = window_.size();
    stats.window_bytes = window_bytes_;
  }
  stats.events = events_.load(std::memory_order_relaxed);
  const int64_t current = store_.current_revision();
  if (lowest <= current) stats.max_lag = current - lowest + 1;
  return stats;
}

}  // namespace mvcc
