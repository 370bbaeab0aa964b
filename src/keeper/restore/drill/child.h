// A program started for a drill: its output goes to a file, and it ends with its owner. One thread.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "base/process.h"
#include "maintenance/cleanup.h"

namespace drill {

class Child {
 public:
  // `program` is a path, or a name to be found on PATH. NotFound when it cannot be started. It dies
  // with this process too, however that ends. It gets no environment variable that begins with
  // `hidden_prefix`, but gets `variables`. It runs in `working_dir`, unless that is empty.
  static absl::StatusOr<std::unique_ptr<Child>> Start(
      const std::string& program, const std::vector<std::string>& arguments,
      const std::string& log_path, std::string_view hidden_prefix = {},
      const std::string& working_dir = {}, const std::vector<std::string>& variables = {});
  // SIGTERM, and SIGKILL when that takes too long.
  ~Child();
  Child(const Child&) = delete;
  Child& operator=(const Child&) = delete;

  // Whether it still runs; if not, how it ended: "ended with exit code 1".
  bool Running(std::string* how);
  // Whether it has ended with exit code 0.
  bool Succeeded();
  // The end of what it wrote.
  std::string LastWords(base::Files& files) const;

 private:
  Child(std::unique_ptr<base::Process> process, std::string log_path)
      : process_(std::move(process)),
        log_path_(std::move(log_path)),
        on_signal_(std::in_place, process_->pid()) {}

  const std::unique_ptr<base::Process> process_;
  const std::string log_path_;
  std::optional<maintenance::KillOnSignal> on_signal_;  // while it runs
};

// A TCP port of the loopback address that nobody listens on at the moment.
absl::StatusOr<int> FreePort();

}  // namespace drill
