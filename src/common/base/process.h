// Child processes. A child starts with no signal blocked and with SIGPIPE's default action,
// whatever this process has set. A Process belongs to one thread at a time.
#pragma once

#include <sys/types.h>

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"

namespace base {

struct ProcessOptions {
  // The program, as a path or a name on $PATH, and its arguments.
  std::vector<std::string> command;
  // The environment is ours, with these "NAME=value" and without names that have this prefix.
  std::vector<std::string> variables;
  std::string hidden_prefix;
  std::string working_dir;     // empty: ours
  bool inherit_input = false;  // else it reads /dev/null
  int input_fd = -1;           // in place of either
  int output_fd = -1;          // -1: ours
  int error_fd = -1;
  // In a process group of its own, so that signals also reach what it starts.
  bool own_group = false;
  // It is killed when the thread that started it ends, however that happens.
  bool dies_with_thread = false;
};

struct ProcessExit {
  int code = 0;
  int signal = 0;  // 0 unless one killed it

  bool ok() const { return code == 0 && signal == 0; }
  // "ended with exit code 3", "was killed by signal 9".
  std::string Text() const;
};

class Process {
 public:
  // NotFound if a name is not on $PATH; else FailedPrecondition. The message is only errno's text.
  static absl::StatusOr<std::unique_ptr<Process>> Start(const ProcessOptions& options);
  // Kills it if it still runs.
  ~Process();
  Process(const Process&) = delete;
  Process& operator=(const Process&) = delete;

  pid_t pid() const { return pid_; }
  // Does nothing once it is known to have ended.
  void Signal(int signal);
  // Nothing while it runs.
  std::optional<ProcessExit> Poll() { return Reap(/*wait=*/false); }
  ProcessExit Wait() { return *Reap(/*wait=*/true); }

 private:
  Process(pid_t pid, bool own_group) : pid_(pid), own_group_(own_group) {}
  std::optional<ProcessExit> Reap(bool wait);

  const pid_t pid_;
  const bool own_group_;
  std::optional<ProcessExit> exit_;
};

struct OutputLimits {
  Duration timeout{0};
  size_t bytes_max = 0;
};

// Runs a program until it exits, even if something that it started still holds its output open.
// What it prints goes into `output` and nowhere else in memory, so a secret can be wiped. Errors
// read well after the program's name: FailedPrecondition if it fails, NotFound if it cannot be
// started, and DeadlineExceeded or InvalidArgument at a limit, where it is killed.
absl::Status RunForOutput(ProcessOptions options, const OutputLimits& limits, std::string* output);

}  // namespace base
