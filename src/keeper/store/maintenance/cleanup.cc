#include "maintenance/cleanup.h"

#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstring>
#include <mutex>
#include <utility>

namespace maintenance {
namespace {

constexpr int kFatalSignals[] = {SIGHUP,  SIGINT,  SIGQUIT, SIGPIPE, SIGTERM, SIGALRM, SIGUSR1,
                                 SIGUSR2, SIGXCPU, SIGXFSZ, SIGABRT, SIGBUS,  SIGSEGV};
constexpr size_t kSlots = 256;
constexpr int kRemoveDepthMax = 16;
// Other threads may still create files while a folder is emptied.
constexpr int kRemovePassesMax = 8;

std::atomic<const char*> registered_folders[kSlots];
std::atomic<pid_t> registered_children[kSlots];
std::atomic<bool> handling_signal;

template <typename T>
std::atomic<T>* TakeSlot(std::atomic<T> (&slots)[kSlots], T value) {
  for (std::atomic<T>& slot : slots) {
    T vacant{};
    if (slot.compare_exchange_strong(vacant, value)) return &slot;
  }
  return nullptr;
}

// The thread that handles the signal ends the process.
[[noreturn]] void WaitForExit() {
  while (true) ::pause();
}

// Async-signal-safe, unlike readdir and base::RemoveTree. Follows no link.
void RemoveAt(int parent, const char* name, int depth) {
  if (::unlinkat(parent, name, 0) == 0 || errno == ENOENT || depth > kRemoveDepthMax) return;
  for (int pass = 0; pass < kRemovePassesMax; ++pass) {
    const int folder = ::openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (folder < 0) return;
    alignas(dirent64) char entries[2048];
    ssize_t filled = 0;
    while ((filled = ::getdents64(folder, entries, sizeof entries)) > 0) {
      for (ssize_t at = 0; at < filled;) {
        unsigned short length = 0;
        std::memcpy(&length, entries + at + offsetof(dirent64, d_reclen), sizeof length);
        const char* entry = entries + at + offsetof(dirent64, d_name);
        if (std::strcmp(entry, ".") != 0 && std::strcmp(entry, "..") != 0) {
          RemoveAt(folder, entry, depth + 1);
        }
        at += length;
      }
    }
    ::close(folder);
    if (::unlinkat(parent, name, AT_REMOVEDIR) == 0 || errno != ENOTEMPTY) return;
  }
}

void OnFatalSignal(int number) {
  if (handling_signal.exchange(true)) WaitForExit();
  for (std::atomic<pid_t>& slot : registered_children) {
    const pid_t pid = slot.exchange(0);
    if (pid > 0 && ::kill(pid, SIGKILL) == 0) ::waitpid(pid, nullptr, 0);
  }
  for (std::atomic<const char*>& slot : registered_folders) {
    if (const char* path = slot.exchange(nullptr)) RemoveAt(AT_FDCWD, path, 0);
  }

  ::signal(number, SIG_DFL);
  sigset_t only;
  sigemptyset(&only);
  sigaddset(&only, number);
  pthread_sigmask(SIG_UNBLOCK, &only, nullptr);
  ::raise(number);
  // Process 1 of a container is not ended by a signal's default action.
  ::_exit(128 + number);
}

void InstallSignalHandlers() {
  struct sigaction action {};
  action.sa_handler = OnFatalSignal;
  sigfillset(&action.sa_mask);
  for (const int number : kFatalSignals) {
    struct sigaction before {};
    if (::sigaction(number, nullptr, &before) == 0 && before.sa_handler == SIG_DFL) {
      ::sigaction(number, &action, nullptr);
    }
  }
}

}  // namespace

RemoveOnSignal::RemoveOnSignal(std::string path) : path_(std::move(path)) {
  static std::once_flag installed;
  std::call_once(installed, InstallSignalHandlers);
  slot_ = TakeSlot(registered_folders, path_.c_str());
}

RemoveOnSignal::~RemoveOnSignal() {
  // An empty slot means that the handler is reading `path_`.
  if (slot_ != nullptr && slot_->exchange(nullptr) == nullptr) WaitForExit();
}

KillOnSignal::KillOnSignal(pid_t pid) : slot_(TakeSlot(registered_children, pid)) {}

KillOnSignal::~KillOnSignal() {
  if (slot_ != nullptr) slot_->store(0);
}

}  // namespace maintenance
