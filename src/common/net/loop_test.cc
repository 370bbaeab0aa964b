#include "net/loop.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <atomic>
#include <cstdlib>
#include <future>
#include <thread>

#include "base/random.h"
#include "base/testing.h"

namespace net {
namespace {

using std::chrono::milliseconds;

TEST(Loop, RunsPostedTasksInOrder) {
  Loop loop;
  std::vector<int> order;
  loop.Post([&] {
    order.push_back(1);
    loop.Post([&] { order.push_back(3); });
  });
  loop.Post([&] { order.push_back(2); });
  loop.RunOnce(base::Duration::zero());
  EXPECT_EQ(order, (std::vector<int>{1, 2}));
  loop.RunOnce(base::Duration::max());
  EXPECT_EQ(order, (std::vector<int>{1, 2, 3}));
}

TEST(Loop, TryPostRefusesAtTheBound) {
  Loop loop;
  EXPECT_TRUE(loop.TryPost([] {}, 2));
  EXPECT_TRUE(loop.TryPost([] {}, 2));
  EXPECT_FALSE(loop.TryPost([] {}, 2));
  loop.RunOnce(base::Duration::zero());
  EXPECT_TRUE(loop.TryPost([] {}, 2));
}

TEST(Loop, WakesForPostsOfOtherThreads) {
  LoopPool pool(2);
  std::atomic<int> count{0};
  std::vector<std::thread> threads;
  for (int t = 0; t < 4; ++t) {
    threads.emplace_back([&, t] {
      for (int i = 0; i < 1000; ++i) pool.at(static_cast<size_t>(t) % 2).Post([&] { ++count; });
    });
  }
  for (std::thread& thread : threads) thread.join();
  for (size_t i = 0; i < 2; ++i) {
    std::promise<void> done;
    pool.at(i).Post([&] { done.set_value(); });
    done.get_future().wait();
  }
  EXPECT_EQ(count, 4000);
}

TEST(Loop, ServesTimersPostsAndSocketsWhileItsThreadIsAside) {
  struct Reader final : FdWatcher {
    int ends[2] = {-1, -1};
    std::promise<void> got;
    void OnFdReady(bool, bool, bool) override {
      char byte = 0;
      ASSERT_EQ(::read(ends[0], &byte, 1), 1);
      got.set_value();
    }
  } reader;
  ASSERT_EQ(::pipe(reader.ends), 0);
  std::promise<void> aside, fired, posted, released, back;
  LoopPool pool(1);
  Loop& loop = pool.at(0);
  loop.Post([&] {
    ASSERT_TRUE(loop.AddFd(reader.ends[0], &reader, /*read=*/true, /*write=*/false).ok());
    // The second timer is set by the stand-in.
    loop.RunAfter(milliseconds(5),
                  [&] { loop.RunAfter(milliseconds(1), [&] { fired.set_value(); }); });
    loop.StepAside([&] {
      aside.set_value();
      released.get_future().wait();
      loop.Post([&] { back.set_value(); });
    });
  });
  aside.get_future().wait();
  fired.get_future().wait();
  loop.Post([&] { loop.Post([&] { posted.set_value(); }); });
  posted.get_future().wait();
  ASSERT_EQ(::write(reader.ends[1], "x", 1), 1);
  reader.got.get_future().wait();
  released.set_value();
  back.get_future().wait();
  pool.Stop();
  for (const int end : reader.ends) ::close(end);
}

TEST(Loop, AThreadThatIsAboutToBlockHoldsNoPostBack) {
  std::promise<void> own, other, done;
  LoopPool pool(2);
  Loop& loop = pool.at(0);
  loop.Post([&] {
    loop.StepAside([&] {
      loop.Post([&] { own.set_value(); });
      pool.at(1).Post([&] { other.set_value(); });
      Loop::WakeForHeldPosts();
      own.get_future().wait();
      other.get_future().wait();
      done.set_value();
    });
  });
  done.get_future().wait();
  pool.Stop();
}

// Each client waits for its answer, so a lost wake-up hangs; two threads in the loop at once are
// seen by the count, and by ThreadSanitizer.
TEST(Loop, ChangesHandsWithoutLosingAnything) {
  constexpr int kClients = 3;
  constexpr int kRounds = 3000;
  int on_loop = 0;
  LoopPool pool(1);
  Loop& loop = pool.at(0);
  const auto client = [&] {
    for (int i = 0; i < kRounds; ++i) {
      const auto answered = std::make_shared<std::promise<void>>();
      const auto answer = [&on_loop, answered] {
        ++on_loop;
        answered->set_value();
      };
      loop.Post([&, answer, i] {
        ++on_loop;
        loop.StepAside([&loop, answer, i] {
          if (i % 8 == 0) std::this_thread::yield();
          loop.Post(answer);
        });
      });
      answered->get_future().wait();
    }
  };
  std::vector<std::jthread> clients;
  for (int i = 0; i < kClients; ++i) clients.emplace_back(client);
  clients.clear();
  pool.Stop();
  EXPECT_EQ(on_loop, 2 * kClients * kRounds);
}

TEST(Loop, TryRunLeavesTimersPostsAndAsideWorkToTheSleepingThread) {
  LoopPool pool(1);
  Loop& loop = pool.at(0);
  const std::vector<std::function<void(Task)>> ways = {
      [&](Task task) { loop.RunAfter(milliseconds(1), std::move(task)); },
      [&](Task task) { loop.Post(std::move(task)); },
      [&](Task task) { loop.StepAside(std::move(task)); }};
  for (const auto& way : ways) {
    std::promise<void> done;
    while (!loop.TryRun([&] { way([&] { done.set_value(); }); })) std::this_thread::yield();
    done.get_future().wait();
  }

  std::promise<void> entered;
  std::promise<void> leave;
  loop.Post([&] {
    entered.set_value();
    leave.get_future().wait();
  });
  entered.get_future().wait();
  EXPECT_FALSE(loop.TryRun([] { ADD_FAILURE() << "two threads in one loop"; }));
  leave.set_value();
  pool.Stop();
  EXPECT_FALSE(loop.TryRun([] { ADD_FAILURE() << "ran on a stopped loop"; }));
}

TEST(Loop, DropsTheEventsOfAWatcherThatTryRunRemoved) {
  struct Removed final : FdWatcher {
    void OnFdReady(bool /*readable*/, bool /*writable*/, bool /*hung_up*/) override {
      ADD_FAILURE() << "an event after RemoveFd";
    }
  } watcher;
  int ends[2];
  ASSERT_EQ(::pipe(ends), 0);
  LoopPool pool(1);
  Loop& loop = pool.at(0);
  const auto add_and_remove = [&] {
    EXPECT_TRUE(loop.AddFd(ends[1], &watcher, /*read=*/false, /*write=*/true).ok());
    std::this_thread::sleep_for(milliseconds(2));  // the loop's thread fetches the event
    loop.RemoveFd(ends[1], &watcher);
  };
  for (int i = 0; i < 10; ++i) {
    while (!loop.TryRun(add_and_remove)) std::this_thread::yield();
    std::this_thread::sleep_for(milliseconds(1));
  }
  pool.Stop();
  for (const int end : ends) ::close(end);
}

// As above: a lost wake-up hangs, and two threads in one loop spoil its count.
TEST(Loop, InlinePostsRunOnThePosterOrWakeTheLoop) {
  constexpr int kClients = 3;
  constexpr int kRounds = 1000;
  std::array<int, 3> on_loop{};
  std::atomic<int> on_poster{0};
  LoopPool pool(on_loop.size());
  const auto client = [&] {
    for (int round = 0; round < kRounds; ++round) {
      std::vector<std::future<void>> results;
      {
        InlinePosts posts;
        for (size_t i = 0; i < on_loop.size(); ++i) {
          std::packaged_task<void()> task([&, i, poster = std::this_thread::get_id()] {
            ++on_loop[i];
            if (std::this_thread::get_id() == poster) ++on_poster;
          });
          results.push_back(task.get_future());
          pool.at(i).Post(std::move(task));
        }
      }
      for (const std::future<void>& result : results) result.wait();
    }
  };
  std::vector<std::jthread> clients;
  for (int i = 0; i < kClients; ++i) clients.emplace_back(client);
  clients.clear();
  pool.Stop();
  for (const int count : on_loop) EXPECT_EQ(count, kClients * kRounds);
  EXPECT_GT(on_poster, 0);
}

TEST(Loop, InlinePostsLeaveLongWorkToTheLoopInOrder) {
  LoopPool pool(1);
  // Until the loop was asleep, and so was run inline.
  for (int on_poster = 0; on_poster == 0;) {
    std::vector<int> order;
    std::promise<void> finished;
    std::vector<Task> tasks;
    for (int i = 0; i < 5; ++i) {
      tasks.emplace_back([&, i, poster = std::this_thread::get_id()] {
        on_poster += std::this_thread::get_id() == poster ? 1 : 0;
        order.push_back(i);
        std::this_thread::sleep_for(milliseconds(2));
      });
    }
    std::future<void> is_finished = finished.get_future();
    tasks.emplace_back([done = std::move(finished)]() mutable { done.set_value(); });
    {
      InlinePosts posts;
      pool.at(0).PostAll(std::move(tasks));
    }
    is_finished.wait();
    ASSERT_EQ(order, (std::vector<int>{0, 1, 2, 3, 4}));
    ASSERT_LE(on_poster, 1);
    std::this_thread::sleep_for(milliseconds(1));
  }
}

TEST(Loop, FiresTimersInOrderOfTheirTimes) {
  Loop loop;
  std::vector<int> fired;
  loop.RunAfter(milliseconds(3), [&] { fired.push_back(3); });
  loop.RunAfter(milliseconds(1), [&] { fired.push_back(1); });
  TimerId cancelled = loop.RunAfter(milliseconds(2), [&] { fired.push_back(2); });
  loop.Cancel(&cancelled);
  EXPECT_EQ(cancelled.generation, 0U);
  while (fired.size() < 2) loop.RunOnce(base::Duration::max());
  EXPECT_EQ(fired, (std::vector<int>{1, 3}));
}

TEST(Loop, CancelOfAFiredTimerDoesNotHitTheNextOneInItsSlot) {
  Loop loop;
  int fired = 0;
  TimerId first = loop.RunAfter(base::Duration::zero(), [&] { ++fired; });
  while (fired == 0) loop.RunOnce(base::Duration::max());
  loop.RunAfter(base::Duration::zero(), [&] { ++fired; });
  loop.Cancel(&first);
  while (fired == 1) loop.RunOnce(base::Duration::max());
  EXPECT_EQ(fired, 2);
}

TEST(Loop, KeepsTheTimerHeapInOrderUnderRandomUse) {
  base::SeededRandom random(base::TestSeed());
  Loop loop;
  std::vector<TimerId> ids;
  size_t live = 0;
  size_t fired = 0;
  for (int i = 0; i < 2000; ++i) {
    const auto us = static_cast<int64_t>(random.Below(20000));
    ids.push_back(loop.RunAfter(std::chrono::microseconds(us), [&] { ++fired; }));
    ++live;
    if (random.OneIn(3)) {
      TimerId& victim = ids[random.Below(ids.size())];
      if (victim.generation != 0) --live;
      loop.Cancel(&victim);
    }
  }
  while (fired < live) loop.RunOnce(base::Duration::max());
  EXPECT_EQ(fired, live);
}

struct CountingHook final : TurnEndHook {
  void OnTurnEnd() override { ++count; }
  int count = 0;
};

TEST(Loop, RunsAHookOncePerTurnAfterTheTasks) {
  Loop loop;
  CountingHook hook;
  CountingHook removed;
  bool early = false;
  for (int i = 0; i < 3; ++i) {
    loop.Post([&] {
      early |= hook.count != 0;
      loop.AtTurnEnd(&hook);
      loop.AtTurnEnd(&removed);
      loop.RemoveTurnEndHook(&removed);
    });
  }
  loop.RunOnce(base::Duration::zero());
  EXPECT_FALSE(early);
  EXPECT_EQ(hook.count, 1);
  EXPECT_EQ(removed.count, 0);
}

TEST(Loop, DestroysWhatIsLeftInTheQueue) {
  auto alive = std::make_shared<int>(1);
  {
    Loop loop;
    loop.Post([alive] {});
    loop.Defer([alive] {});
    loop.RunAfter(std::chrono::hours(1), [alive] {});
  }
  EXPECT_EQ(alive.use_count(), 1);
}

struct PipeWatcher final : FdWatcher {
  void OnFdReady(bool readable, bool, bool) override { readable_count += readable ? 1 : 0; }
  int readable_count = 0;
};

TEST(Loop, ReportsReadableDescriptors) {
  Loop loop;
  int fds[2];
  ASSERT_EQ(::pipe(fds), 0);
  PipeWatcher watcher;
  ASSERT_TRUE(loop.AddFd(fds[0], &watcher, true, false).ok());
  loop.RunOnce(base::Duration::zero());
  EXPECT_EQ(watcher.readable_count, 0);
  ASSERT_EQ(::write(fds[1], "x", 1), 1);
  loop.RunOnce(base::Duration::max());
  EXPECT_EQ(watcher.readable_count, 1);
  loop.RemoveFd(fds[0], &watcher);
  loop.RunOnce(base::Duration::zero());
  EXPECT_EQ(watcher.readable_count, 1);
  ::close(fds[0]);
  ::close(fds[1]);
}

TEST(Mailbox, DrainsInBatchesAndRefusesWhenFull) {
  Loop loop;
  std::vector<std::vector<int>> batches;
  Mailbox<int> mailbox(loop, 3, [&](std::vector<int>& items) { batches.push_back(items); });
  EXPECT_TRUE(mailbox.Push(1));
  EXPECT_TRUE(mailbox.Push(2));
  EXPECT_TRUE(mailbox.Push(3));
  EXPECT_FALSE(mailbox.Push(4));
  loop.RunOnce(base::Duration::zero());
  EXPECT_TRUE(mailbox.Push(5));
  loop.RunOnce(base::Duration::zero());
  EXPECT_EQ(batches, (std::vector<std::vector<int>>{{1, 2, 3}, {5}}));
}

TEST(Mailbox, MayGoBeforeItsItemsArrive) {
  Loop loop;
  int drained = 0;
  {
    Mailbox<int> mailbox(loop, 3, [&](std::vector<int>&) { ++drained; });
    EXPECT_TRUE(mailbox.Push(1));
  }
  loop.RunOnce(base::Duration::zero());
  EXPECT_EQ(drained, 0);
}

}  // namespace
}  // namespace net
