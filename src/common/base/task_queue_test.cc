#include "base/task_queue.h"

#include <atomic>
#include <future>
#include <latch>
#include <memory>

#include "base/testing.h"

namespace base {
namespace {

TEST(TaskQueue, IsBoundedAndRunsWhatIsQueuedInOrderBeforeItStops) {
  std::promise<void> entered, released;
  std::vector<int> ran;
  TaskQueue queue(1, 2);
  ASSERT_TRUE(queue.Post([&] {
    entered.set_value();
    released.get_future().wait();
  }));
  entered.get_future().wait();
  for (int i = 0; i < 3; ++i) EXPECT_EQ(queue.Post([&ran, i] { ran.push_back(i); }), i < 2);
  released.set_value();
  queue.Stop();
  EXPECT_THAT(ran, testing::ElementsAre(0, 1));
  EXPECT_FALSE(queue.Post([] {}));
}

TEST(TaskQueue, ABacklogIsServedFromBothEnds) {
  std::latch entered(2), released(1), both_began(2);
  std::vector<int> turns(10);
  std::atomic<int> next_turn = 0;
  TaskQueue queue(2, 12);
  for (int i = 0; i < 2; ++i) {
    ASSERT_TRUE(queue.Post([&] {
      entered.count_down();
      released.wait();
    }));
  }
  entered.wait();
  for (int& turn : turns) {
    ASSERT_TRUE(queue.Post([&] {
      turn = next_turn++;
      if (turn < 2) both_began.arrive_and_wait();
    }));
  }

  std::this_thread::sleep_for(TaskQueue::kBacklogAge);
  released.count_down();
  queue.Stop();
  EXPECT_LT(turns.front(), 2);
  EXPECT_LT(turns.back(), 2);
}

TEST(TaskQueue, AbandonDestroysWhatHasNotBegun) {
  std::promise<void> held;
  TaskQueue queue(1, 2);
  // The first task ends only when the second is destroyed.
  ASSERT_TRUE(queue.Post([destroyed = held.get_future()] { destroyed.wait(); }));
  ASSERT_TRUE(queue.Post([owned = std::move(held)] { ADD_FAILURE() << "it ran"; }));
  queue.Abandon();
}

}  // namespace
}  // namespace base
