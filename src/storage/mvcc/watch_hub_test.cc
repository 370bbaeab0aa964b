#include "mvcc/watch_hub.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/random.h"
#include "mvcc/fixture_for_test.h"

namespace mvcc {
namespace {

// What a stream that many watchers share has been given and not yet sent.
struct Stream {
  size_t queued = 0;
  size_t limit = 0;
};

struct SharedSink final : WatchSink {
  explicit SharedSink(Stream& s) : stream(s) {}
  Stream& stream;
  int64_t last = 0;
  size_t events = 0;

  bool HasRoom() override { return stream.queued < stream.limit; }
  bool OnEvents(Watcher&, const WatchDelivery& delivery) override {
    for (const Event* event : delivery.events) {
      EXPECT_EQ(event->mod_revision, last + 1);
      last = event->mod_revision;
      stream.queued += event->body.size();
      ++events;
    }
    return HasRoom();
  }
  void OnCompacted(Watcher&, int64_t) override { ADD_FAILURE() << "compacted"; }
  void OnFailed(Watcher&, const absl::Status& status) override { EXPECT_OK(status); }
};

struct PreviousSink final : WatchSink {
  bool HasRoom() override { return true; }
  bool OnEvents(Watcher&, const WatchDelivery& delivery) override {
    for (const Event* event : delivery.events)
      with_previous.push_back(delivery.Body(*event) != event->body);
    return true;
  }
  void OnCompacted(Watcher&, int64_t) override { ADD_FAILURE() << "compacted"; }
  void OnFailed(Watcher&, const absl::Status& status) override { EXPECT_OK(status); }
  std::vector<bool> with_previous;
};

class WatchHubTest : public testing::Test {
 protected:
  void Open(WatchHubOptions options) {
    TestStore::Setup setup;
    setup.hub = options;
    store_ = std::make_unique<TestStore>(std::move(setup));
    ASSERT_OK(store_->Open());
    group_ = std::make_unique<WatcherGroup>(*store_->hub, [] {});
  }
  void TearDown() override {
    for (Watcher* const watcher : watchers_) group_->Remove(watcher);
    group_.reset();
  }
  Watcher* Watch(WatchSink* sink, std::string key, int64_t start) {
    WatchSpec spec{.key = std::move(key), .range_end = {}, .start_revision = start};
    watchers_.push_back(group_->Add(std::move(spec), sink, 0, nullptr).watcher);
    return watchers_.back();
  }

  std::unique_ptr<TestStore> store_;
  std::unique_ptr<WatcherGroup> group_;
  std::vector<Watcher*> watchers_;
};

// As when a client reconnects to a member that has just caught up from a snapshot and the log.
TEST_F(WatchHubTest, AFirstWatcherAfterASnapshotGetsWhatWasWrittenUnwatched) {
  Open({});
  store_->Put("k", "in the snapshot");
  store_->hub->Reset(2);
  for (int i = 0; i < 3; ++i) store_->Put("k", "after it");

  Stream stream{.limit = SIZE_MAX};
  SharedSink sink(stream);
  sink.last = 1;
  Watch(&sink, "k", 2);
  while (group_->Drain()) {
  }
  EXPECT_EQ(sink.last, 5);
  EXPECT_EQ(group_->revision(), 5);

  store_->Put("k", "live");
  while (group_->Drain()) {
  }
  EXPECT_EQ(sink.last, 6);
}

TEST_F(WatchHubTest, ANewWatcherIsNotSyncedAtARevisionBeforeItsCreation) {
  Open({});
  Stream stream{.limit = SIZE_MAX};
  SharedSink earlier(stream);
  earlier.last = 1;
  Watch(&earlier, "k", 0);
  for (int i = 0; i < 600; ++i) store_->Put("k", "v");

  SharedSink sink(stream);
  const Watcher* const watcher = Watch(&sink, "k", 0);
  while (group_->Drain()) EXPECT_EQ(group_->IsSynced(watcher), group_->revision() == 601);
  EXPECT_TRUE(group_->IsSynced(watcher));
}

// A hundred watchers of one stream that begin in the past: the stream holds one delivery more than
// its bound, not one for each watcher. All get everything in the end.
TEST_F(WatchHubTest, WatchersOfOneStreamShareItsRoom) {
  for (const size_t window : {size_t{1}, size_t{1000}}) {
    Open({.window_revisions = window, .window_bytes = 8u << 20});
    constexpr int kRevisions = 50;
    constexpr size_t kValue = 10000;
    for (int i = 0; i < kRevisions; ++i) store_->Put("k", std::string(kValue, 'v'));
    Stream stream{.limit = 100000};
    std::vector<std::unique_ptr<SharedSink>> sinks;
    for (int i = 0; i < 100; ++i) {
      sinks.push_back(std::make_unique<SharedSink>(stream));
      sinks.back()->last = 1;
      Watch(sinks.back().get(), "k", 2);
    }
    size_t most = 0;
    size_t finished = 0;
    for (int turn = 0; finished < sinks.size(); ++turn) {
      ASSERT_LT(turn, 10000);
      for (int i = 0; i < 3; ++i) group_->Drain();
      most = std::max(most, stream.queued);
      stream.queued = 0;
      for (Watcher* const watcher : watchers_) group_->Unblock(watcher);
      finished = 0;
      for (const auto& sink : sinks) finished += sink->events == kRevisions ? 1 : 0;
    }
    // One delivery may hold the whole history of the key.
    EXPECT_LE(most, stream.limit + kRevisions * (kValue + 100));
    TearDown();
    watchers_.clear();
    store_.reset();
  }
}

// The same for watchers that are up to date when a large value is put.
TEST_F(WatchHubTest, LiveWatchersOfOneStreamShareItsRoom) {
  Open({});
  constexpr size_t kValue = 1000000;
  Stream stream{.limit = 4000000};
  std::vector<std::unique_ptr<SharedSink>> sinks;
  for (int i = 0; i < 100; ++i) {
    sinks.push_back(std::make_unique<SharedSink>(stream));
    sinks.back()->last = 1;
    Watch(sinks.back().get(), "k", 0);
  }
  group_->Drain();
  store_->Put("k", std::string(kValue, 'v'));
  group_->Drain();
  EXPECT_LE(stream.queued, stream.limit + kValue + 100);
  EXPECT_EQ(store_->hub->stats().slow_watchers, 97u);
  for (int turn = 0; turn < 100; ++turn) {
    stream.queued = 0;
    for (Watcher* const watcher : watchers_) group_->Unblock(watcher);
    group_->Drain();
  }
  for (const auto& sink : sinks) EXPECT_EQ(sink->events, 1u);
}

// A watch from a compacted revision is refused also where the other watchers of its loop had no
// part in what was written since.
TEST_F(WatchHubTest, IdleNeighboursDoNotHideACompaction) {
  Open({});
  bool woken = false;
  WatcherGroup group(*store_->hub, [&woken] { woken = true; });
  Stream stream{.limit = SIZE_MAX};
  SharedSink idle(stream);
  Watcher* const neighbour = group.Add({.key = "mine"}, &idle, 0, nullptr).watcher;
  group.Drain();
  for (int i = 0; i < 100; ++i) {
    store_->Put("other", "v");
    if (std::exchange(woken, false)) group.Drain();
  }
  ASSERT_OK(store_->Compact(store_->store->current_revision() - 10));

  RevisionSink old;
  group.Add({.key = "other", .start_revision = 20}, &old, 1, nullptr);
  while (group.Drain()) {
  }
  EXPECT_EQ(old.compacted, store_->store->compact_revision());
  EXPECT_THAT(old.revisions, testing::IsEmpty());
  group.Remove(neighbour);
}

TEST_F(WatchHubTest, AGroupSleepsThroughWhatItDoesNotWatchAndIsNotBehind) {
  Open({.window_revisions = 4});
  int wakes = 0;
  group_ = std::make_unique<WatcherGroup>(*store_->hub, [&wakes] { ++wakes; });
  RevisionSink sink;
  Watch(&sink, "mine", 0);
  group_->Drain();
  for (int i = 0; i < 100; ++i) store_->Put("other", "v");
  ASSERT_OK(store_->Compact(store_->store->current_revision()));
  EXPECT_EQ(wakes, 0);
  EXPECT_EQ(store_->hub->stats().max_lag, 0);

  store_->Put("mine", "v");
  EXPECT_EQ(wakes, 1);
  EXPECT_EQ(store_->hub->stats().max_lag, 1);
  group_->Drain();
  EXPECT_THAT(sink.revisions, testing::ElementsAre(store_->store->current_revision()));

  // Progress is that of the store.
  store_->Put("other", "v");
  group_->Drain();
  EXPECT_EQ(group_->revision(), store_->store->current_revision());
}

// Watchers come and go, from the past, the present and the future, in a group that drains only when
// it has to, and then often late.
TEST_F(WatchHubTest, AGroupThatDrainsOnlyWhenWokenMissesNothing) {
  base::SeededRandom random(base::TestSeed());
  Open({.window_revisions = 1 + random.Below(12)});
  bool due = false;
  group_ = std::make_unique<WatcherGroup>(*store_->hub, [&due] { due = true; });
  const auto settle = [&] {
    while (due) due = group_->Drain();
  };
  struct Client {
    RevisionSink sink;
    Watcher* watcher = nullptr;
  };
  std::list<Client> clients;
  std::map<std::string, std::vector<int64_t>> written;
  const auto dismiss = [&] {
    settle();
    const Client& client = clients.front();
    ASSERT_EQ(client.sink.compacted, 0);
    const WatchSpec& spec = client.watcher->spec();
    const std::vector<int64_t>& all = written[spec.key];
    EXPECT_EQ(
        client.sink.revisions,
        std::vector(std::lower_bound(all.begin(), all.end(), spec.start_revision), all.end()));
    group_->Remove(client.watcher);
    clients.pop_front();
  };
  for (int step = 0; step < 20000 && !HasFailure(); ++step) {
    const std::string key = std::to_string(random.Below(12));
    const int64_t current = store_->store->current_revision();
    const int64_t compacted = store_->store->compact_revision();
    if (random.OneIn(12)) {
      const int64_t start =
          std::max<int64_t>(1, current + 3 - static_cast<int64_t>(random.Below(20)));
      Client& client = clients.emplace_back();
      client.watcher =
          group_->Add({.key = key, .start_revision = start}, &client.sink, 0, nullptr).watcher;
      due = true;
      if (start >= compacted) continue;
      settle();
      ASSERT_EQ(client.sink.compacted, compacted);
      EXPECT_THAT(client.sink.revisions, testing::IsEmpty());
      clients.pop_back();
    } else if (random.OneIn(10) && !clients.empty()) {
      dismiss();
    } else if (random.OneIn(50) && current > compacted) {
      settle();
      ASSERT_OK(store_->Compact(current));
    } else if (random.OneIn(4)) {
      settle();
    } else {
      store_->Put(key, "v");
      written[key].push_back(current + 1);
    }
  }
  while (!clients.empty() && !HasFatalFailure()) dismiss();
}

TEST_F(WatchHubTest, ACompactedPreviousValueIsLeftOut) {
  Open({});
  const auto watch = [this](PreviousSink* sink, int64_t start) {
    const WatchSpec spec{.key = "k", .start_revision = start, .prev_kv = true};
    watchers_.push_back(group_->Add(spec, sink, 0, nullptr).watcher);
  };
  PreviousSink from_before;
  watch(&from_before, 0);
  store_->Put("k", "1");
  const int64_t compacted = store_->Put("k", "2");
  ASSERT_OK(store_->Compact(compacted));
  store_->Put("k", "3");

  // One comes before the group has drained these revisions, one reads them from the window.
  PreviousSink live;
  watch(&live, compacted);
  group_->Drain();
  PreviousSink from_window;
  watch(&from_window, compacted);
  group_->Drain();

  EXPECT_THAT(from_before.with_previous, testing::ElementsAre(false, true, true));
  EXPECT_THAT(live.with_previous, testing::ElementsAre(false, true));
  EXPECT_THAT(from_window.with_previous, testing::ElementsAre(false, true));
}

TEST_F(WatchHubTest, ALargeDeleteReadsThePreviousValuesThatAreWatched) {
  Open({.window_bytes = 1 << 30});
  for (int i = 1000; i < 2000; ++i) store_->Put(fmt::format("k{}", i), std::string(10000, 'v'));
  const auto watch = [this](PreviousSink* sink, std::string key, std::string end, int64_t start) {
    const WatchSpec spec{.key = key, .range_end = end, .start_revision = start, .prev_kv = true};
    watchers_.push_back(group_->Add(spec, sink, 0, nullptr).watcher);
  };
  PreviousSink live;
  watch(&live, "k1990", "l", 0);
  group_->Drain();
  ASSERT_EQ(store_->Delete("k", "l"), 1000);
  EXPECT_LT(store_->hub->stats().window_bytes, 200 * 10000);

  PreviousSink later;
  watch(&later, "k1500", "k1600", store_->store->current_revision());
  for (int turn = 0; turn < 3; ++turn) group_->Drain();
  EXPECT_EQ(live.with_previous, std::vector<bool>(10, true));
  EXPECT_EQ(later.with_previous, std::vector<bool>(100, true));
}

// R26: one watcher that is far behind costs each turn of its loop a bounded slice, and the writer
// nothing: puts between the slices reach a watcher that is up to date at once.
TEST_F(WatchHubTest, R26_OneFarBehindHoldsUpNobody) {
  Open({.window_revisions = 10, .window_bytes = 8u << 20});
  constexpr int kRevisions = 20000;
  for (int i = 0; i < kRevisions; ++i) store_->Put("old", "v");
  Stream stream{.limit = SIZE_MAX};
  SharedSink behind(stream);
  behind.last = 1;
  Watch(&behind, "old", 2);
  SharedSink live(stream);
  live.last = store_->store->current_revision();
  Watch(&live, "new", 0);
  group_->Drain();
  size_t slices = 0;
  while (behind.events < kRevisions) {
    ASSERT_LT(++slices, 1000u);
    const size_t before = behind.events;
    store_->Put("new", "v");
    group_->Drain();
    EXPECT_EQ(live.events, slices) << "the live watcher waits for the one behind";
    EXPECT_LE(behind.events - before, 1000u) << "a slice without bound";
  }
  EXPECT_GE(slices, kRevisions / 1000u - 1);
}

}  // namespace
}  // namespace mvcc
