#include "net/tcp_proxy.h"

#include <chrono>
#include <vector>

#include "base/testing.h"

namespace net {
namespace {

constexpr base::Duration kBalancerDelay = std::chrono::minutes(1);

// How often each endpoint comes first.
std::vector<int> FirstPlaces(EndpointBalancer& balancer, int rounds, base::Duration now = {}) {
  std::vector<int> counts;
  for (int i = 0; i < rounds; ++i) {
    const std::vector<size_t> order = balancer.NextOrder(now);
    counts.resize(order.size());
    ++counts[order.front()];
  }
  return counts;
}

TEST(EndpointBalancer, SharesByWeightWithinTheLowestPriority) {
  EndpointBalancer balancer({{.priority = 2, .weight = 100},
                             {.priority = 1, .weight = 30},
                             {.priority = 1, .weight = 10}},
                            kBalancerDelay);
  EXPECT_THAT(FirstPlaces(balancer, 40), testing::ElementsAre(0, 30, 10));
}

TEST(EndpointBalancer, TriesAFailedEndpointLastUntilTheDelayHasPassed) {
  EndpointBalancer balancer(std::vector<SrvRecord>(3), kBalancerDelay);
  balancer.OnConnect(0, /*ok=*/false, {});
  EXPECT_THAT(FirstPlaces(balancer, 10), testing::ElementsAre(0, 5, 5));
  EXPECT_THAT(FirstPlaces(balancer, 9, kBalancerDelay), testing::ElementsAre(3, 3, 3));
  EXPECT_EQ(balancer.NextOrder({}).back(), 0U);
}

}  // namespace
}  // namespace net
