#include "base/input_file.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <chrono>
#include <map>

#include "absl/cleanup/cleanup.h"
#include "base/errno_status.h"
#include "base/mutex.h"
#include "base/status.h"

namespace base {
namespace {

constexpr std::chrono::seconds kPipeWriterWait(5);
constexpr std::chrono::seconds kPipeEndWait(60);

// False if `fd` has neither data nor an end by `deadline`.
bool AwaitInput(int fd, std::chrono::steady_clock::time_point deadline) {
  for (;;) {
    const auto left =
        std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
    if (left.count() <= 0) return false;
    pollfd wanted{.fd = fd, .events = POLLIN, .revents = 0};
    const int ready = ::poll(&wanted, 1, static_cast<int>(left.count()));
    if (ready >= 0 || errno != EINTR) return ready > 0;
  }
}

absl::StatusOr<std::string> ReadToEnd(const std::string& path, size_t bytes_max) {
  const int fd = ::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
  if (fd < 0) return ErrnoStatus(errno, "open", path);
  const absl::Cleanup closer = [fd] { ::close(fd); };

  const auto began = std::chrono::steady_clock::now();
  // A named pipe reads as empty until its first writer has opened it.
  bool has_writer = AwaitInput(fd, began + kPipeWriterWait);
  std::string data;
  std::array<char, 16 << 10> buffer{};
  for (;;) {
    const ssize_t n = ::read(fd, buffer.data(), buffer.size());
    if (n == 0 && has_writer) return data;
    if (n == 0) {
      return MakeStatus(absl::StatusCode::kInvalidArgument,
                        "read {}: nothing wrote to this pipe within {} seconds", path,
                        kPipeWriterWait.count());
    }
    has_writer = true;
    if (n > 0) {
      data.append(buffer.data(), static_cast<size_t>(n));
    } else if (errno != EAGAIN && errno != EINTR) {
      return ErrnoStatus(errno, "read", path);
    } else if (!AwaitInput(fd, began + kPipeEndWait)) {
      return MakeStatus(absl::StatusCode::kInvalidArgument,
                        "read {}: the input did not end within {} seconds", path,
                        kPipeEndWait.count());
    }
    if (data.size() > bytes_max) return FileTooLarge(path, bytes_max);
  }
}

class PipeContents {
 public:
  absl::StatusOr<std::string> Read(const std::string& path, size_t bytes_max) {
    const MutexLock lock(mutex_);
    if (const auto found = by_path_.find(path); found != by_path_.end()) return found->second;
    ASSIGN_OR_RETURN(std::string data, ReadToEnd(path, bytes_max));
    return by_path_[path] = std::move(data);
  }

 private:
  Mutex mutex_;
  std::map<std::string, std::string> by_path_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

absl::StatusOr<std::string> ReadInputFile(const std::string& path, size_t bytes_max) {
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0 || !S_ISFIFO(info.st_mode))
    return ReadToEnd(path, bytes_max);
  static auto* const pipes = new PipeContents;
  return pipes->Read(path, bytes_max);
}

}  // namespace base
