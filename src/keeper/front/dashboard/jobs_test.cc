#include "dashboard/jobs.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/testing.h"

namespace dashboard {
namespace {

using std::chrono::hours;

class JobsTest : public testing::Test {
 protected:
  // Empty: it is not listed.
  std::string ResultOf(const std::string& name) const {
    const nlohmann::json shown = JobsJson(cluster_, {}, status_, verified_, problems_, configured_);
    for (const nlohmann::json& job : shown["jobs"]) {
      if (job["name"] == name) return job["result"];
    }
    return "";
  }

  config::Cluster cluster_{.stores = {"a", "b"}};
  ops::StatusResult status_{.now = hours(500'000)};
  agent::VerifyRecord verified_;
  std::vector<std::string> problems_;
  bool configured_ = true;
};

TEST_F(JobsTest, ADrillIsOverdueExactlyWhenThatIsARisk) {
  EXPECT_EQ(ResultOf("drill"), "off");
  cluster_.drill.every = std::chrono::minutes(10);
  const auto result_after = [&](base::Duration age, bool passed = true) {
    const agent::StoreSummary stores{
        .drill = agent::DrillResult{.began = status_.now - age, .passed = passed},
        .tested = {.at = status_.now - age}};
    status_.verdict = agent::Judge(cluster_, {.stores = stores}, status_.now);
    const bool risk = std::ranges::any_of(status_.verdict.risks, [](const catalog::Risk& one) {
      return one.kind == catalog::RiskKind::kDrillOverdue;
    });
    EXPECT_EQ(risk, ResultOf("drill") == "overdue");
    return ResultOf("drill");
  };
  EXPECT_EQ(result_after(hours(1)), "ok");
  EXPECT_EQ(result_after(hours(2)), "overdue");
  EXPECT_EQ(result_after(-hours(3)), "overdue");
  EXPECT_EQ(result_after(hours(0), /*passed=*/false), "failed");
}

TEST_F(JobsTest, VerifyAllCountsAsAPass) {
  cluster_.verify = {.every = hours(24)};
  status_.verdict.verification_overdue = true;
  EXPECT_EQ(ResultOf("verification"), "overdue");
  status_.verdict.verification_overdue = false;
  const catalog::Time long_ago = status_.now - hours(100);
  verified_["a"] = {.counted_from = long_ago, .began = long_ago, .incomplete = true};
  status_.schedules.verify = {{"a", status_.now}, {"b", status_.now}};
  EXPECT_EQ(ResultOf("verification"), "ok");
}

TEST_F(JobsTest, VerificationCountsOnceEveryStoreWasRead) {
  cluster_.verify = {.every = hours(24)};
  verified_["a"] = {.counted_from = status_.now, .began = status_.now};
  verified_["b"] = {.counted_from = status_.now};
  status_.schedules.verify = {{"a", status_.now}, {"b", status_.now}};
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

TEST_F(JobsTest, ASnapshotThatIsDueWhileTheDaemonHasAProblemIsNotOk) {
  cluster_.policy = *config::NamedPolicy("production");
  catalog::Object& newest = status_.stores.newest_snapshot.emplace();
  newest.kind = catalog::Kind::kFull;
  newest.first_revision = newest.compact_revision = newest.last_revision = 5;
  newest.stores = {"a"};
  newest.last_seen = {status_.now, status_.now};
  problems_ = {"the daemon reports: cannot take a snapshot"};
  EXPECT_EQ(ResultOf("snapshot"), "ok");
  status_.now += cluster_.policy.full_every;
  EXPECT_EQ(ResultOf("snapshot"), "overdue");
}

TEST_F(JobsTest, WithoutAConfigurationNoJobIsOff) {
  configured_ = false;
  for (const char* job : {"snapshot", "archive", "bundle", "verification", "drill", "retention"}) {
    EXPECT_EQ(ResultOf(job), "unknown") << job;
  }
}

}  // namespace
}  // namespace dashboard
