// BackendSizes::open_entry_cpu_time tells a long entry from a disk that hangs.
#include <future>
#include <optional>
#include <thread>

#include "mvcc/fixture_for_test.h"

namespace mvcc {
namespace {

class OpenEntryTest : public testing::Test {
 protected:
  void SetUp() override { ASSERT_OK(t_.Open()); }
  std::optional<base::Duration> CpuTime() const { return t_.backend->sizes().open_entry_cpu_time; }

  ManualClock clock_;
  TestStore t_{{.clock = &clock_}};
};

TEST_F(OpenEntryTest, IsReportedOnlyOnceTheBackendThreadHasDoneItsPart) {
  t_.Put("a", "1");
  clock_.now += std::chrono::seconds(10);
  t_.Txn([&](WriteTxn&) {
    EXPECT_FALSE(CpuTime().has_value()) << "the backend thread has not run";
    t_.backend->RunOnce();
    EXPECT_TRUE(CpuTime().has_value());
  });
  EXPECT_FALSE(CpuTime().has_value());

  t_.Txn([&](WriteTxn& txn) {
    EXPECT_OK(txn.Put("b", "2", 0));
    EXPECT_FALSE(CpuTime().has_value()) << "a sealed batch waits for the disk";
    t_.backend->RunOnce();
    EXPECT_TRUE(CpuTime().has_value());
  });
}

TEST_F(OpenEntryTest, StandsStillWhileTheEntryWaits) {
  t_.Txn([&](WriteTxn& txn) {
    EXPECT_OK(txn.Put("a", "1", 0));
    const auto until_it_stands_still = [&] {
      std::optional<base::Duration> before;
      while (before != CpuTime()) {
        before = CpuTime();
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
      }
      return before;
    };
    const auto while_waiting = std::async(std::launch::async, until_it_stands_still).get();
    EXPECT_TRUE(while_waiting.has_value());
    EXPECT_GT(CpuTime(), while_waiting);
  });
}

}  // namespace
}  // namespace mvcc
