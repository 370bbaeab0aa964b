#include "api/context.h"

#include <gtest/gtest.h>

#include <memory>

namespace api {
namespace {

TEST(ByteBudgetTest, BuffersCountWhileTheyLiveAndGiveBackWhatTheyTook) {
  const auto budget = std::make_shared<ByteBudget>(1000);
  for (int round = 0; round < 3; ++round) {
    const auto first = budget->TryAllocate(600);
    ASSERT_NE(first, nullptr);
    EXPECT_GE(first->capacity(), 600u);
    first->assign(5000, 'x');
    EXPECT_EQ(budget->TryAllocate(401), nullptr);
    EXPECT_NE(budget->TryAllocate(400), nullptr);
  }
}

TEST(WaitingCallTest, LargeRequestsLeaveRoomForSmallOnesAndAllComesBack) {
  const auto fill = [](std::vector<WaitingCall>& calls, uint64_t bytes) {
    while (calls.emplace_back(bytes - WaitingCall::kOverheadBytes).admitted()) {
    }
    return calls.size() - 1;
  };
  for (int round = 0; round < 2; ++round) {
    std::vector<WaitingCall> large;
    std::vector<WaitingCall> small;
    EXPECT_EQ(fill(large, 1 << 20), 128u);
    EXPECT_EQ(fill(small, 4 << 10), 128u * 256);
  }
}

}  // namespace
}  // namespace api
