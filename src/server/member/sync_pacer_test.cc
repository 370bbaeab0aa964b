#include "member/sync_pacer.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <functional>
#include <utility>
#include <vector>

namespace member {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;
using std::chrono::seconds;

// Returns when a sync that begins at the given time ends.
using PacedDisk = std::function<base::Duration(base::Duration)>;

base::Duration QuickDisk(base::Duration begun) { return begun + microseconds(200); }

PacedDisk RationedDisk(int syncs_per_slice) {
  return [=, slice = int64_t{0}, used = 0](base::Duration begun) mutable {
    const int64_t present = begun / milliseconds(100);
    if (std::exchange(slice, present) != present) used = 0;
    if (++used <= syncs_per_slice) return QuickDisk(begun);
    used = 1;
    return QuickDisk(++slice * milliseconds(100));
  };
}

// Busy for the last 40 ms of every 100, whatever is written.
base::Duration SharedDisk(base::Duration begun) {
  const base::Duration into = begun % milliseconds(100);
  return QuickDisk(into < milliseconds(60) ? begun : begun - into + milliseconds(100));
}

class SyncPacerTest : public testing::Test {
 protected:
  // Returns the p99 of the wait of entries that arrive every 2 ms.
  base::Duration Run(const PacedDisk& disk, base::Duration length) {
    std::vector<base::Duration> waits;
    for (base::Duration arrival = now_, end = now_ + length; arrival < end;) {
      const base::Duration begun = std::max({now_, arrival, pacer_.next()});
      now_ = disk(begun);
      const size_t before = waits.size();
      for (; arrival <= begun; arrival += milliseconds(2)) waits.push_back(now_ - arrival);
      Note(begun, waits.size() - before);
    }
    std::sort(waits.begin(), waits.end());
    return waits[waits.size() * 99 / 100];
  }
  void Note(base::Duration begun, size_t entries) {
    pacer_.OnSync(begun, now_, entries, entries * entry_bytes_);
    widest_gap_ = std::max(widest_gap_, pacer_.gap());
  }

  SyncPacer pacer_;
  uint64_t entry_bytes_ = 2000;
  base::Duration now_ = seconds(100);
  base::Duration widest_gap_{};
};

TEST_F(SyncPacerTest, SpreadsARationOverItsSliceAndStopsWhenTheLimitGoes) {
  for (const int ration : {10, 15, 25}) {
    SCOPED_TRACE(ration);
    const PacedDisk disk = RationedDisk(ration);
    const base::Duration unpaced = Run(disk, milliseconds(150));
    Run(disk, seconds(1));
    EXPECT_LT(Run(disk, seconds(30)), unpaced * 2 / 3);
    Run(QuickDisk, seconds(10));
    EXPECT_EQ(pacer_.gap(), base::Duration::zero());
  }
}

TEST_F(SyncPacerTest, LeavesQuickAndEvenlySlowDisksAndSingleStallsAlone) {
  Run(QuickDisk, seconds(5));
  for (const int ms : {5, 15, 60, 3000}) {
    Run([ms](base::Duration begun) { return begun + milliseconds(ms); }, seconds(10));
    Run(QuickDisk, seconds(1));
  }
  for (int i = 0; i < 20; ++i) {
    Run([](base::Duration begun) { return begun + milliseconds(150); }, milliseconds(1));
    Run(QuickDisk, milliseconds(330));
  }
  EXPECT_EQ(widest_gap_, base::Duration::zero());
}

TEST_F(SyncPacerTest, RestsIfTheStallsDoNotDependOnTheRate) {
  Run(SharedDisk, seconds(5));
  EXPECT_GT(std::exchange(widest_gap_, {}), base::Duration::zero());
  Run(SharedDisk, seconds(55));
  EXPECT_EQ(widest_gap_, base::Duration::zero());
}

TEST_F(SyncPacerTest, RestsIfEverySoManySyncsStall) {
  const PacedDisk disk = [syncs = 0](base::Duration begun) mutable {
    return ++syncs % 12 == 0 ? begun + milliseconds(15) : QuickDisk(begun);
  };
  Run(disk, seconds(5));
  EXPECT_GT(std::exchange(widest_gap_, {}), base::Duration::zero());
  Run(disk, seconds(55));
  EXPECT_EQ(widest_gap_, base::Duration::zero());
}

TEST_F(SyncPacerTest, NeverDelaysLargeWrites) {
  entry_bytes_ = 100'000;
  Run(RationedDisk(25), seconds(2));
  EXPECT_EQ(widest_gap_, base::Duration::zero());
}

TEST_F(SyncPacerTest, NeverDelaysALoneClient) {
  const PacedDisk disk = RationedDisk(25);
  for (int i = 0; i < 1000; ++i) Note(std::exchange(now_, disk(now_)), 1);
  EXPECT_EQ(widest_gap_, base::Duration::zero());
}

}  // namespace
}  // namespace member
