// Descriptors 0, 1 and 2. Any thread, and signal handlers.
#pragma once

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <climits>
#include <string_view>

namespace base {

// Opens /dev/null for those that are closed. Otherwise a db file or a socket gets their numbers,
// and log lines are written into it. Call it first in main(); false if it fails.
[[nodiscard]] inline bool OpenStandardStreams() {
  for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; ++fd) {
    if (::fcntl(fd, F_GETFD) < 0 && ::open("/dev/null", O_RDWR) != fd) return false;
  }
  return true;
}

// For a process that must end next: waits at most a second for somebody to read standard error.
inline void WriteLastWords(std::string_view text) {
  pollfd writable{.fd = STDERR_FILENO, .events = POLLOUT, .revents = 0};
  text = text.substr(0, PIPE_BUF);  // what a pipe with any room takes without blocking
  if (::poll(&writable, 1, 1000) > 0) (void)!::write(STDERR_FILENO, text.data(), text.size());
}

}  // namespace base
