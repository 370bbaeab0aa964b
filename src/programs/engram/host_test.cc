#include "host.h"

#include <gtest/gtest.h>

#include "base/cpus.h"

namespace engram {
namespace {

TEST(PlanResources, LeavesDescriptorsForStorageAndPeersAtEveryLimit) {
  for (const unsigned cpus : {1U, 2U, 8U, base::kCpusMax}) {
    for (uint64_t files = 128; files < (1ULL << 40); files += files / 7) {
      const ResourcePlan plan = PlanResources(files, cpus);
      ASSERT_TRUE(plan.sufficient) << files;
      EXPECT_LE(plan.connections + plan.calls_per_peer + 4 * plan.io_threads + 48, files);
      EXPECT_GE(plan.connections, plan.client_connections + plan.metrics_connections + 24);
    }
  }
}

TEST(PlanResources, GivesClientsMostOfAUsualLimit) {
  EXPECT_GE(PlanResources(1024, 2).client_connections, 800U);
  EXPECT_GE(PlanResources(65536, base::kCpusMax).client_connections, 60000U);
}

TEST(PlanResources, HasAThreadForEachCpuThatTheLimitCanAfford) {
  EXPECT_EQ(PlanResources(65536, 1).io_threads, 2U);
  EXPECT_EQ(PlanResources(65536, 24).io_threads, 24U);
  EXPECT_EQ(PlanResources(1024, 24).io_threads, 8U);
}

TEST(PlanResources, StillServesBelowTheMinimum) {
  const ResourcePlan plan = PlanResources(64, 2);
  EXPECT_FALSE(plan.sufficient);
  EXPECT_GT(plan.client_connections, 0U);
}

}  // namespace
}  // namespace engram
