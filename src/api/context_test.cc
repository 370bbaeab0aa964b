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

}  // namespace
}  // namespace api
