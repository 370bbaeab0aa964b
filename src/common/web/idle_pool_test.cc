#include "web/idle_pool.h"

#include <gtest/gtest.h>

#include <memory>

namespace web {
namespace {

using std::chrono::seconds;

class IdlePoolTest : public testing::Test {
 protected:
  int64_t open() const { return connection_.use_count() - 1; }

  const int busy_ = 0, rare_ = 0;  // their addresses are the owners
  const std::shared_ptr<int> connection_ = std::make_shared<int>();
  IdlePool<std::shared_ptr<int>> pool_;
};

TEST_F(IdlePoolTest, OnlyTheConnectionInUseOutlastsABurst) {
  for (int i = 0; i < 20; ++i) {
    for (const int* owner : {&busy_, &rare_}) pool_.Put(owner, connection_, seconds(0));
  }
  for (int second = 1; second <= 31; ++second) {
    EXPECT_EQ(open(), 32);
    pool_.Put(&busy_, pool_.Take(&busy_), seconds(second));
  }
  EXPECT_EQ(open(), 1);
}

TEST_F(IdlePoolTest, AConnectionBelongsToItsOwner) {
  pool_.Put(&busy_, connection_, seconds(0));
  EXPECT_EQ(pool_.Take(&rare_), nullptr);
  pool_.CloseAllOf(&rare_);
  EXPECT_EQ(open(), 1);
  pool_.CloseAllOf(&busy_);
  EXPECT_EQ(open(), 0);
}

}  // namespace
}  // namespace web
