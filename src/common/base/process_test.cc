#include "base/process.h"

#include <signal.h>
#include <unistd.h>

#include <cstdlib>

#include "base/testing.h"

namespace base {
namespace {

absl::StatusOr<std::string> OutputOfShell(const std::string& script, ProcessOptions options = {},
                                          Duration timeout = std::chrono::minutes(2)) {
  options.command = {"sh", "-c", script};
  std::string output;
  RETURN_IF_ERROR(RunForOutput(options, {.timeout = timeout, .bytes_max = 100'000}, &output));
  return output;
}

TEST(Process, GetsItsVariablesAndFolderAndNoInput) {
  ::setenv("ENGRAM_HIDDEN_A", "a", 1);
  ::setenv("ENGRAM_REPLACED", "old", 1);
  EXPECT_THAT(OutputOfShell("cat; echo \"$ENGRAM_HIDDEN_A,$ENGRAM_REPLACED,$(pwd)\"",
                            {.variables = {"ENGRAM_REPLACED=new"},
                             .hidden_prefix = "ENGRAM_HIDDEN_",
                             .working_dir = "/"}),
              IsOkAndHolds(",new,/\n"));
}

TEST(Process, DoesNotInheritBlockedSignals) {
  sigset_t blocked, before;
  sigemptyset(&blocked);
  sigaddset(&blocked, SIGTERM);
  ::pthread_sigmask(SIG_BLOCK, &blocked, &before);
  const auto process = Process::Start({.command = {"sleep", "100"}});
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  ASSERT_OK(process.status());
  EXPECT_FALSE((*process)->Poll().has_value());
  (*process)->Signal(SIGTERM);
  EXPECT_EQ((*process)->Wait().signal, SIGTERM);
}

TEST(Process, SaysWhyItCannotStart) {
  EXPECT_THAT(Process::Start({.command = {"engram-no-such-program"}}).status(),
              StatusIs(absl::StatusCode::kNotFound));
  EXPECT_THAT(Process::Start({.command = {"/dev/null"}}).status(),
              StatusIs(absl::StatusCode::kFailedPrecondition, testing::HasSubstr("denied")));
}

TEST(RunForOutput, ReadsMoreThanAPipeHolds) {
  EXPECT_THAT(OutputOfShell("head -c 100000 /dev/zero"), IsOkAndHolds(std::string(100'000, '\0')));
}

TEST(RunForOutput, ReportsFailuresAndLimits) {
  EXPECT_THAT(OutputOfShell("exit 3"),
              StatusIs(absl::StatusCode::kFailedPrecondition, testing::HasSubstr("exit code 3")));
  EXPECT_THAT(OutputOfShell("yes", {.own_group = true}),
              StatusIs(absl::StatusCode::kInvalidArgument));
  // A closed output is not an exit.
  EXPECT_THAT(OutputOfShell("exec sleep 100 >&-", {}, std::chrono::milliseconds(50)),
              StatusIs(absl::StatusCode::kDeadlineExceeded));
}

TEST(RunForOutput, DoesNotWaitForWhatTheProgramLeftRunning) {
  ASSERT_OK_AND_ASSIGN(const std::string helper, OutputOfShell("sleep 300 2>&- & echo $!"));
  EXPECT_EQ(::kill(std::stoi(helper), SIGKILL), 0);
}

}  // namespace
}  // namespace base
