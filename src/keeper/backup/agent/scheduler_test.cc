#include "agent/scheduler.h"

#include <atomic>
#include <future>
#include <string>

#include "base/testing.h"
#include "stores/testing/manual_time.h"

namespace agent {
namespace {

using std::chrono::hours;
using std::chrono::seconds;

class SchedulerTest : public testing::Test {
 protected:
  Job Tracing(char name, base::Duration every) {
    return {.step = [this, name, every] {
      trace_ += name;
      return every;
    }};
  }
  void RunSeconds(int count) {
    for (int i = 0; i < count; ++i) {
      scheduler_.RunDue();
      trace_ += '|';
      clock_.Advance(seconds(1));
    }
  }

  stores::ManualClock clock_;
  Scheduler scheduler_{clock_, /*threads=*/false};
  std::string trace_;
};

TEST_F(SchedulerTest, EachJobRunsWhenItSaidItWould) {
  scheduler_.Add(Tracing('a', seconds(2)));
  scheduler_.Add(Tracing('b', Job::kDone));
  Job late = Tracing('c', seconds(0));
  late.first_after = seconds(3);
  scheduler_.Add(late);
  RunSeconds(5);
  EXPECT_EQ(trace_, "ab||a|c|ac|");
}

TEST_F(SchedulerTest, AStepMayAddJobs) {
  scheduler_.Add({.step = [this] {
    scheduler_.Add(Tracing('a', seconds(1)));
    return Job::kDone;
  }});
  RunSeconds(2);
  EXPECT_EQ(trace_, "a|a|");
}

TEST_F(SchedulerTest, AfterStopEachJobIsToldOnce) {
  Job job = Tracing('a', hours(1));
  job.on_stop = [this] { trace_ += 'x'; };
  scheduler_.Add(job);
  RunSeconds(1);
  scheduler_.Stop();
  RunSeconds(2);
  EXPECT_EQ(trace_, "a|x||");
}

TEST(ThreadedScheduler, AJobThatWaitsDelaysNoOtherAndStopWakesIt) {
  Scheduler scheduler(base::SystemClock(), /*threads=*/true);
  std::promise<void> waiting;
  const std::future<void> waits = waiting.get_future();
  std::atomic<int> stopped = 0;
  const auto count_stop = [&] { ++stopped; };
  const auto wait = [&] {
    waiting.set_value();
    EXPECT_TRUE(scheduler.Sleep(hours(1)));
    // Even now a job that is added gets its thread, and is awaited.
    scheduler.Add({.step = [] { return Job::kDone; }, .on_stop = count_stop});
    return base::Duration(0);
  };
  const auto stop = [&] {
    waits.wait();
    scheduler.Stop();
    return base::Duration(hours(1));
  };
  scheduler.Add({.step = wait, .on_stop = count_stop});
  scheduler.Add({.step = stop, .on_stop = count_stop});
  scheduler.Run();
  EXPECT_EQ(stopped, 3);
}

}  // namespace
}  // namespace agent
