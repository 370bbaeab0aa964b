#include "auth/crypto_pool.h"

#include <future>

#include "base/testing.h"

namespace auth {
namespace {

// Its one thread is busy until `release` is set.
class CryptoPoolTest : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(pool.Post("first", 10, [this] {
      started.set_value();
      release.get_future().wait();
    }));
    started.get_future().wait();
  }

  std::promise<void> started;
  std::promise<void> release;
  std::promise<void> drained;
  std::string order;
  CryptoPool pool{1, 20};
};

TEST_F(CryptoPoolTest, RefusesWhatExceedsItsQueueButKeepsRoomForOtherClients) {
  EXPECT_TRUE(pool.Post("a", 6, [] {}));
  EXPECT_FALSE(pool.Post("a", 6, [] {}));
  EXPECT_TRUE(pool.Post("b", 14, [this] { drained.set_value(); }));
  EXPECT_FALSE(pool.Post("c", 1, [] {}));
  release.set_value();
  drained.get_future().wait();
  EXPECT_TRUE(pool.Post("a", 20, [] {}));
  pool.Stop();
  EXPECT_FALSE(pool.Post("d", 0, [] {}));
}

TEST_F(CryptoPoolTest, ABacklogIsServedFromBothEnds) {
  for (const char client : std::string("abcde")) {
    EXPECT_TRUE(pool.Post({client}, 1, [this, client] {
      std::this_thread::sleep_for(std::chrono::milliseconds(2));  // as a password hash
      order.push_back(client);
      if (order.size() == 5) drained.set_value();
    }));
  }
  std::this_thread::sleep_for(CryptoPool::kBacklogAge);
  release.set_value();
  drained.get_future().wait();
  EXPECT_EQ(order, "eadbc");
}

TEST_F(CryptoPoolTest, ClientsTakeTurns) {
  for (const char client : std::string("aaaabbc")) {
    EXPECT_TRUE(pool.Post({client}, 1, [this, client] {
      order.push_back(client);
      if (order.size() == 7) drained.set_value();
    }));
  }
  release.set_value();
  drained.get_future().wait();
  EXPECT_EQ(order, "abcabaa");
}

}  // namespace
}  // namespace auth
