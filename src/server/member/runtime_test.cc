// The executors of a server, with their threads.
#include "member/runtime.h"

#include <future>
#include <memory>
#include <thread>
#include <vector>

#include "member/fixture_for_test.h"

namespace member {
namespace {

class ThreadRuntimeTest : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_OK_AND_ASSIGN(backend_, mvcc::Backend::Open({.files = &disk_,
                                                        .clock = &base::SystemClock(),
                                                        .random = &base::SystemRandom(),
                                                        .path = "/db"}));
  }
  void TearDown() override {
    runtime_->Stop();
    EXPECT_OK(backend_->Stop());
  }

  test_support::MemoryFiles disk_;
  std::unique_ptr<mvcc::Backend> backend_;
  std::promise<void> finished_;
  const std::unique_ptr<Runtime> runtime_ = NewThreadRuntime(base::SystemClock());
};

TEST_F(ThreadRuntimeTest, ABatchIsTasksThenTimersThenItsEnd) {
  base::Executor& executor = runtime_->raft();
  std::vector<int> order;
  executor.PostAt(base::SystemClock().Monotonic(), [&] { order.push_back(3); });
  executor.Post([&] {
    order.push_back(1);
    executor.AtBatchEnd([&] { order.push_back(4); });
    executor.Post([&] {
      order.push_back(5);
      finished_.set_value();
    });
  });
  executor.Post([&] { order.push_back(2); });
  runtime_->Start(*backend_);
  finished_.get_future().wait();
  EXPECT_THAT(order, testing::ElementsAre(1, 2, 3, 4, 5));
}

TEST_F(ThreadRuntimeTest, AQuietTaskRunsOnItsPosterAndItsTimerWakesTheThread) {
  runtime_->Start(*backend_);
  base::Executor& executor = runtime_->raft();
  const std::thread::id poster = std::this_thread::get_id();
  const auto task = [&] {
    if (std::this_thread::get_id() != poster) return;
    executor.PostAt(base::SystemClock().Monotonic() + std::chrono::milliseconds(1),
                    [this] { finished_.set_value(); });
  };
  // Until its thread sleeps.
  while (!executor.PostQuietly(task)) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  EXPECT_FALSE(executor.RunIfIdle());
  finished_.get_future().wait();
  runtime_->Stop();
}

TEST_F(ThreadRuntimeTest, StopAppliesWhatIsQueued) {
  runtime_->Start(*backend_);
  int applied = 0;
  for (int i = 0; i < 1000; ++i) runtime_->apply().Post([&applied] { ++applied; });
  runtime_->Stop();
  EXPECT_EQ(applied, 1000);
}

}  // namespace
}  // namespace member
