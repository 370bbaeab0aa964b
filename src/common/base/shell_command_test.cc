#include "base/shell_command.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "base/process.h"

namespace base {
namespace {

std::string PrintedBy(const std::vector<std::string>& command) {
  std::string output;
  EXPECT_EQ(RunForOutput({.command = command},
                         {.timeout = std::chrono::minutes(1), .bytes_max = 1 << 20}, &output),
            absl::OkStatus());
  return output;
}

TEST(ShellCommandTest, WhatRunsWithoutAShellMeansTheSameToOne) {
  for (const char* quote : {"", "'", "\""}) {
    std::string line = " printf %s. '' 'it'\\''s'";
    size_t refused = 0;
    for (char c = ' '; c <= '~'; ++c) {
      const std::string words = fmt::format(" {0}{1}a{0}\tb{0}{1}c{0} \\{1}", quote, c);
      if (ShellCommand(line + words, {}, "/no/shell").ok()) {
        line += words;
      } else {
        ++refused;
      }
    }
    EXPECT_LE(refused, 14U);
    EXPECT_EQ(PrintedBy(*ShellCommand(line, {"$x y"}, "/no/shell")),
              PrintedBy(*ShellCommand(line, {"$x y"})));
  }
}

TEST(ShellCommandTest, ShellSyntaxNeedsAShell) {
  for (const char* line :
       {"echo a | cat", "A=a printenv A", "true\necho a", R"(echo "${none:-a}")"}) {
    EXPECT_EQ(PrintedBy(*ShellCommand(line)), "a\n");
    EXPECT_TRUE(absl::IsFailedPrecondition(ShellCommand(line, {}, "/no/shell").status())) << line;
  }
  EXPECT_FALSE(ShellCommand(" ", {"argument"}, "/no/shell").ok());
}

}  // namespace
}  // namespace base
