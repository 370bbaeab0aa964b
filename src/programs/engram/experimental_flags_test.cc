#include "experimental_flags.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/testing.h"

namespace engram {
namespace {

Config WithArguments(const std::vector<std::string>& args) {
  Config config;
  EXPECT_EQ(ParseArguments(args, "etcd", &config).err, "");
  return config;
}

bool HasGate(const Config& config, std::string_view gate) {
  return IsEnabled(*ResolveFeatureGates(config.feature_gates), gate);
}

TEST(ExperimentalFlags, SetTheirSuccessorsAsFlagsVariablesAndKeys) {
  Config by_variables;
  ASSERT_OK(ApplyEnvironment({"ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true",
                              "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=5s"},
                             &by_variables));
  Config by_keys;
  ASSERT_OK(
      LoadConfigFile("experimental-initial-corrupt-check: true\n"
                     "experimental-watch-progress-notify-interval: 5000000000\n",
                     &by_keys));
  for (const Config& config :
       {by_variables, by_keys,
        WithArguments({"--experimental-initial-corrupt-check",
                       "--experimental-watch-progress-notify-interval", "5s"})}) {
    EXPECT_TRUE(HasGate(config, "InitialCorruptCheck"));
    EXPECT_EQ(config.watch_progress_notify_interval, std::chrono::seconds(5));
  }
}

TEST(ExperimentalFlags, YieldToTheirSuccessorsInAnyOrder) {
  std::vector<std::string> args = {
      "--experimental-compaction-batch-limit=1", "--experimental-initial-corrupt-check=true",
      "--experimental-enable-lease-checkpoint=true", "--compaction-batch-limit=2",
      "--feature-gates=InitialCorruptCheck=false"};
  std::sort(args.begin(), args.end());
  do {
    const Config config = WithArguments(args);
    EXPECT_EQ(config.compaction_batch_limit, 2);
    EXPECT_FALSE(HasGate(config, "InitialCorruptCheck"));
    EXPECT_TRUE(HasGate(config, "LeaseCheckpoint"));
  } while (std::next_permutation(args.begin(), args.end()));
}

TEST(ExperimentalFlags, AllLeadToSomethingThatExists) {
  for (const Flag& flag : Flags()) {
    if (!flag.name.starts_with(kExperimentalPrefix) || flag.type != FlagType::kBool) continue;
    EXPECT_OK(ResolveFeatureGates(WithArguments({"--" + std::string(flag.name)}).feature_gates));
  }
}

TEST(ExperimentalFlags, AnInvalidKeyOrVariableDoesNotStopTheStart) {
  Config config;
  ASSERT_OK(LoadConfigFile("experimental-corrupt-check-time: often\n", &config));
  EXPECT_THAT(config.file_warnings, testing::Contains(testing::HasSubstr("is ignored")));
  EXPECT_OK(ApplyEnvironment({"ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME=often"}, &config));
}

}  // namespace
}  // namespace engram
