#include "http_api/work_queue.h"

#include <future>
#include <string>
#include <vector>

#include "base/testing.h"

namespace http_api {
namespace {

// Holds the queue's thread in a first item until Release.
class WorkQueueTest : public testing::Test {
 protected:
  WorkQueueTest() {
    queue_.Add({.key = "snapshot",
                .work =
                    [this] {
                      entered_.set_value();
                      on_release_.wait();
                      return Response{};
                    },
                .done = [](const Response*) {},
                .wanted = [] { return true; }});
    on_entry_.wait();
  }

  bool Add(const std::string& key, bool wanted = true) {
    return queue_.Add({.key = key,
                       .work = [this] { return Response{.json = std::to_string(++runs_)}; },
                       .done =
                           [this, key](const Response* response) {
                             results_.push_back(key + " " +
                                                (response == nullptr ? "not run" : response->json));
                             if (results_.size() == expected_) finished_.set_value();
                           },
                       .wanted = [wanted] { return wanted; }});
  }
  std::vector<std::string> ReleaseAndAwait(size_t count) {
    expected_ = count;
    released_.set_value();
    on_finish_.wait();
    return results_;
  }

  std::promise<void> entered_, released_, finished_;
  std::future<void> on_entry_ = entered_.get_future();
  std::future<void> on_release_ = released_.get_future();
  std::future<void> on_finish_ = finished_.get_future();
  int runs_ = 0;
  size_t expected_ = 0;
  std::vector<std::string> results_;
  WorkQueue queue_;
};

TEST_F(WorkQueueTest, WaitingRequestsShareOneRunButNotOneThatHasBegun) {
  for (const char* key : {"snapshot", "bundle", "snapshot"}) ASSERT_TRUE(Add(key));
  EXPECT_THAT(ReleaseAndAwait(3), testing::ElementsAre("snapshot 1", "snapshot 1", "bundle 2"));
}

TEST_F(WorkQueueTest, WorkThatNobodyWaitsForIsNotDone) {
  ASSERT_TRUE(Add("snapshot", /*wanted=*/false));
  EXPECT_THAT(ReleaseAndAwait(1), testing::ElementsAre("snapshot not run"));
}

TEST_F(WorkQueueTest, RefusesBeyondItsLimit) {
  for (size_t i = 0; i < WorkQueue::kWaitingMax; ++i) EXPECT_TRUE(Add("snapshot"));
  EXPECT_FALSE(Add("snapshot"));
  EXPECT_THAT(ReleaseAndAwait(WorkQueue::kWaitingMax), testing::Each("snapshot 1"));
}

}  // namespace
}  // namespace http_api
