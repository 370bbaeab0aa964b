#include "dashboard/jobs.h"

#include <nlohmann/json.hpp>

#include "base/testing.h"

namespace dashboard {
namespace {

using std::chrono::hours;

class JobsTest : public testing::Test {
 protected:
  // Empty: it is not listed.
  std::string ResultOf(const std::string& name) const {
    const nlohmann::json shown = JobsJson(cluster_, {}, status_, verified_, problems_);
    for (const nlohmann::json& job : shown["jobs"]) {
      if (job["name"] == name) return job["result"];
    }
    return "";
  }

  config::Cluster cluster_{.stores = {"a", "b"}};
  ops::StatusResult status_{.now = hours(500'000)};
  agent::VerifyRecord verified_;
  std::vector<std::string> problems_;
};

TEST_F(JobsTest, AnOldSuccessIsOverdueOnlyIfTheJobIsScheduled) {
  EXPECT_EQ(ResultOf("drill"), "off");
  status_.verdict.drill = {.began = status_.now - hours(3), .passed = true};
  EXPECT_EQ(ResultOf("drill"), "ok");
  cluster_.drill.every = hours(2);
  EXPECT_EQ(ResultOf("drill"), "ok");
  cluster_.drill.every = hours(1);
  EXPECT_EQ(ResultOf("drill"), "overdue");
  status_.verdict.drill = {.began = status_.now + hours(3), .passed = true};
  EXPECT_EQ(ResultOf("drill"), "overdue");
  status_.verdict.drill = {.began = status_.now, .passed = false};
  EXPECT_EQ(ResultOf("drill"), "failed");
}

TEST_F(JobsTest, VerificationCountsOnceEveryStoreWasRead) {
  cluster_.verify = {.every = hours(24)};
  verified_["a"] = {.counted_from = status_.now, .began = status_.now};
  verified_["b"] = {.counted_from = status_.now};
  EXPECT_EQ(ResultOf("verification"), "never");
  verified_["b"].began = status_.now;
  EXPECT_EQ(ResultOf("verification"), "ok");
  verified_["b"].after = "some object";
  EXPECT_EQ(ResultOf("verification"), "running");
  verified_["b"].incomplete = true;
  EXPECT_EQ(ResultOf("verification"), "failed");
}

TEST_F(JobsTest, TheDaemonIsListedWhileItHasAProblem) {
  EXPECT_EQ(ResultOf("daemon"), "");
  problems_ = {"store a cannot be written"};
  EXPECT_EQ(ResultOf("daemon"), "failed");
}

}  // namespace
}  // namespace dashboard
