#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <future>
#include <vector>

#include "base/files.h"
#include "base/log_output.h"
#include "base/log_queue.h"
#include "base/testing.h"

namespace base {
namespace {

// Creates `names`, makes etcd.log rotate once, and returns those of them that remain.
std::vector<std::string> LeftByRotation(const std::vector<std::string>& names, LogConfig config) {
  const ScratchDirectory dir;
  for (const std::string& name : names)
    EXPECT_OK(WriteFileAtomically(PosixFiles(), dir / name, "old", 0600));
  config.rotate_bytes = 8;
  const auto output = OpenLogOutput(dir / "etcd.log", config);
  EXPECT_TRUE((*output)->Write("first\n", LogLevel::kInfo));
  EXPECT_TRUE((*output)->Write("second\n", LogLevel::kInfo));
  EXPECT_THAT(ReadFile(PosixFiles(), dir / "etcd.log"), IsOkAndHolds("second\n"));

  std::vector<std::string> left = names;
  std::erase_if(left, [&](const std::string& name) { return !Exists(PosixFiles(), dir / name); });
  return left;
}

TEST(LogRotation, LeavesFilesThatItDidNotName) {
  const std::vector<std::string> others = {"etcd-backup.log",
                                           "etcd-.log",
                                           "etcd-2.log",
                                           "etcd-2020-01-02.log",
                                           "etcd-2020-13-02T03-04-05.006.log",
                                           "etcd-2020-01-02T03-04-05.006.log.keep",
                                           "etcd-2020-01-02T03-04-05.006.txt",
                                           "etcd-events-2020-01-02T03-04-05.006.log"};
  EXPECT_EQ(LeftByRotation(others, {.rotate_backups_max = 1, .rotate_age_days_max = 1}), others);
}

TEST(LogRotation, RemovesItsOwnByCountAndByTheTimeInTheName) {
  const std::vector<std::string> own = {
      "etcd-2020-01-01T00-00-00.000.log.gz", "etcd-2020-01-02T00-00-00.000.log",
      "etcd-2020-01-03T00-00-00.000.log", "etcd-2020-01-03T00-00-00.000.log.gz"};
  EXPECT_THAT(LeftByRotation(own, {.rotate_backups_max = 2}), testing::ElementsAre(own[2], own[3]));
  EXPECT_THAT(LeftByRotation(own, {.rotate_age_days_max = 30}), testing::IsEmpty());
  EXPECT_EQ(LeftByRotation(own, {.rotate_age_days_max = 1 << 30}), own);
}

// Takes lines once `open` is ready, and refuses those that say "refused".
class GatedOutput final : public LogOutput {
 public:
  GatedOutput(std::future<void> open, std::vector<std::string>* taken)
      : open_(std::move(open)), taken_(taken) {}
  bool Write(std::string_view line, LogLevel /*level*/) override {
    if (line == "x") entered.set_value();
    open_.wait();
    if (line != "refused") taken_->emplace_back(line);
    return line != "refused";
  }

  std::promise<void> entered;  // with the line "x"

 private:
  const std::future<void> open_;
  std::vector<std::string>* const taken_;
};

std::string NoticeOf(uint64_t lines) { return "lost " + std::to_string(lines); }

TEST(LogQueue, KeepsTheLastLineOfAStuckOutputAndAccountsForTheRest) {
  constexpr size_t kLines = 3000;
  std::promise<void> gate;
  std::vector<std::string> taken;
  uint64_t lost = 0;
  {
    auto owned = std::make_unique<GatedOutput>(gate.get_future(), &taken);
    const std::future<void> entered = owned->entered.get_future();
    LogQueue queue(std::move(owned), NoticeOf);
    queue.Write("x", LogLevel::kInfo);
    entered.wait();
    for (size_t i = 2; i < kLines; ++i) queue.Write(std::string(1024, 'x'), LogLevel::kInfo);
    queue.Write("last words", LogLevel::kFatal);
    EXPECT_GE(queue.lost_lines(), kLines - LogQueue::kBytesMax / 1024 - 2);
    EXPECT_FALSE(queue.Flush());
    lost = queue.lost_lines();
    gate.set_value();
  }
  EXPECT_THAT(taken, testing::ElementsAre("x", NoticeOf(lost), "last words"));
  EXPECT_EQ(lost, kLines - 2);
}

TEST(LogQueue, ReportsLinesThatTheOutputRefused) {
  std::promise<void> gate;
  gate.set_value();
  std::vector<std::string> taken;
  {
    LogQueue queue(std::make_unique<GatedOutput>(gate.get_future(), &taken), NoticeOf);
    for (const char* line : {"a", "refused", "b", "c"}) queue.Write(line, LogLevel::kInfo);
  }
  EXPECT_THAT(taken, testing::ElementsAre("a", "lost 1", "b", "c"));
}

}  // namespace
}  // namespace base
