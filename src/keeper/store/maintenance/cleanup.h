// Removes decrypted data when a signal ends the process, which runs no destructors. Thread-safe.
//
// The first RemoveOnSignal installs a handler for each fatal signal that is neither ignored nor
// handled already. The handler kills the registered children, removes the registered folders and
// lets the signal end the process. SIGKILL cannot be handled: see ScratchFolder::Sweep.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <string>

namespace maintenance {

class RemoveOnSignal {
 public:
  explicit RemoveOnSignal(std::string path);
  ~RemoveOnSignal();
  RemoveOnSignal(const RemoveOnSignal&) = delete;
  RemoveOnSignal& operator=(const RemoveOnSignal&) = delete;

 private:
  const std::string path_;
  std::atomic<const char*>* slot_ = nullptr;  // null: all 256 were taken
};

// A child process that writes into such a folder.
class KillOnSignal {
 public:
  explicit KillOnSignal(pid_t pid);
  ~KillOnSignal();
  KillOnSignal(const KillOnSignal&) = delete;
  KillOnSignal& operator=(const KillOnSignal&) = delete;

 private:
  std::atomic<pid_t>* slot_ = nullptr;
};

}  // namespace maintenance
