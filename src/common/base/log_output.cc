#include "base/log_output.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <cctype>
#include <cerrno>
#include <cstring>
#include <ctime>
#include <map>
#include <optional>
#include <vector>

#include "base/files.h"
#include "base/status.h"
#include "base/time_text.h"

namespace base {
namespace {

// As Go prints it: in lower case.
std::string ErrnoText(int error) {
  std::string text = std::strerror(error);
  text[0] = static_cast<char>(std::tolower(static_cast<unsigned char>(text[0])));
  return text;
}

bool WriteAll(int fd, std::string_view data) {
  while (!data.empty()) {
    const ssize_t n = ::write(fd, data.data(), data.size());
    if (n > 0) {
      data.remove_prefix(static_cast<size_t>(n));
    } else if (n < 0 && errno == EAGAIN) {  // the parent process has made it non-blocking
      pollfd writable{.fd = fd, .events = POLLOUT, .revents = 0};
      ::poll(&writable, 1, -1);
    } else if (n == 0 || errno != EINTR) {
      return false;
    }
  }
  return true;
}

class FdOutput final : public LogOutput {
 public:
  explicit FdOutput(int fd) : fd_(fd) {}
  bool Write(std::string_view line, LogLevel) override { return WriteAll(fd_, line); }

 private:
  const int fd_;
};

// The time in a name such as "etcd-2026-08-10T02-14-06.123.log"; nothing for any other name.
std::optional<Duration> RotationTime(std::string_view name, std::string_view prefix,
                                     std::string_view suffix) {
  constexpr std::string_view kShape = "0000-00-00T00-00-00.000";
  if (name.size() != prefix.size() + kShape.size() + suffix.size() || !name.starts_with(prefix) ||
      !name.ends_with(suffix)) {
    return std::nullopt;
  }
  std::string time(name.substr(prefix.size(), kShape.size()));
  for (size_t i = 0; i < kShape.size(); ++i) {
    if (kShape[i] == '0' ? time[i] < '0' || time[i] > '9' : time[i] != kShape[i])
      return std::nullopt;
  }
  time[13] = time[16] = ':';
  return ParseRfc3339(time + "Z");
}

class FileOutput final : public LogOutput {
 public:
  FileOutput(std::string path, const LogConfig& config)
      : path_(std::move(path)),
        rotate_bytes_(config.rotate_bytes),
        backups_max_(config.rotate_backups_max),
        age_days_max_(config.rotate_age_days_max) {}
  ~FileOutput() override {
    if (fd_ >= 0) ::close(fd_);
  }
  FileOutput(const FileOutput&) = delete;
  FileOutput& operator=(const FileOutput&) = delete;

  absl::Status Open() {
    // As in etcd, only a rotated log gets its directory made.
    if (rotate_bytes_ > 0) RETURN_IF_ERROR(MakeDirectories(PosixFiles(), DirName(path_), 0755));
    const mode_t mode = rotate_bytes_ > 0 ? 0600 : 0666;
    fd_ = ::open(path_.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, mode);
    if (fd_ < 0) {
      return MakeStatus(absl::StatusCode::kInvalidArgument, "open {}: {}", path_, ErrnoText(errno));
    }
    struct stat st {};
    size_ = ::fstat(fd_, &st) == 0 ? static_cast<uint64_t>(st.st_size) : 0;
    return absl::OkStatus();
  }

  bool Write(std::string_view line, LogLevel) override {
    if (rotate_bytes_ > 0 && size_ > 0 && size_ + line.size() > rotate_bytes_) Rotate();
    size_ += line.size();
    return WriteAll(fd_, line);
  }

 private:
  void Rotate() {
    const std::string dir = DirName(path_);
    const std::string base_name = BaseName(path_);
    const size_t dot = base_name.rfind('.');
    const std::string stem = dot == std::string::npos ? base_name : base_name.substr(0, dot);
    const std::string extension = dot == std::string::npos ? "" : base_name.substr(dot);
    timespec now{};
    ::clock_gettime(CLOCK_REALTIME, &now);
    tm utc{};
    ::gmtime_r(&now.tv_sec, &utc);
    char date[32];
    std::strftime(date, sizeof date, "%Y-%m-%dT%H-%M-%S", &utc);
    const std::string backup =
        JoinPath(dir, fmt::format("{}-{}.{:03}{}", stem, date, now.tv_nsec / 1000000, extension));
    if (::rename(path_.c_str(), backup.c_str()) != 0)
      return;  // Better a large file than lost lines.
    const int old_fd = fd_;
    if (Open().ok()) {
      ::close(old_fd);
    } else {
      fd_ = old_fd;
    }
    RemoveOld(dir, stem + "-", extension);
  }

  // Touches only names that Rotate makes, or that etcd makes by compressing those.
  void RemoveOld(const std::string& dir, const std::string& prefix, const std::string& extension) {
    const auto names = PosixFiles().List(dir);
    if (!names.ok()) return;
    std::map<Duration, std::vector<std::string>> backups;
    for (const std::string& name : *names) {
      std::optional<Duration> time = RotationTime(name, prefix, extension);
      if (!time.has_value()) time = RotationTime(name, prefix, extension + ".gz");
      if (time.has_value()) backups[*time].push_back(JoinPath(dir, name));
    }

    size_t left = backups.size();
    for (const auto& [time, paths] : backups) {
      const bool too_many = backups_max_ > 0 && left > backups_max_;
      const bool too_old =
          age_days_max_ > 0 && SystemClock().Wall() - time >
                                   std::chrono::duration<double, std::ratio<86400>>(age_days_max_);
      --left;
      if (!too_many && !too_old) return;
      for (const std::string& path : paths) ::unlink(path.c_str());
    }
  }

  const std::string path_;
  const uint64_t rotate_bytes_;
  const uint64_t backups_max_;
  const uint64_t age_days_max_;
  int fd_ = -1;
  uint64_t size_ = 0;
};

class JournalOutput final : public LogOutput {
 public:
  ~JournalOutput() override {
    if (fd_ >= 0) ::close(fd_);
  }
  absl::Status Open() {
    fd_ = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    std::strncpy(address.sun_path, "/run/systemd/journal/socket", sizeof address.sun_path - 1);
    if (fd_ < 0 ||
        ::connect(fd_, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) {
      return MakeStatus(
          absl::StatusCode::kUnavailable,
          "can't find journal (dial unixgram /run/systemd/journal/socket: connect: {})",
          ErrnoText(errno));
    }
    return absl::OkStatus();
  }
  bool Write(std::string_view line, LogLevel level) override {
    static constexpr int kPriority[] = {7, 6, 4, 3, 2, 2};
    if (!line.empty() && line.back() == '\n') line.remove_suffix(1);
    const std::string record = fmt::format("PRIORITY={}\nSYSLOG_IDENTIFIER=engram\nMESSAGE={}\n",
                                           kPriority[static_cast<size_t>(level)], line);
    return ::send(fd_, record.data(), record.size(), MSG_NOSIGNAL) >= 0;
  }

 private:
  int fd_ = -1;
};

}  // namespace

absl::StatusOr<std::unique_ptr<LogOutput>> OpenLogOutput(const std::string& name,
                                                         const LogConfig& config) {
  if (name == "stderr" || name == "default") return std::make_unique<FdOutput>(STDERR_FILENO);
  if (name == "stdout") return std::make_unique<FdOutput>(STDOUT_FILENO);
  if (name == "systemd/journal") {
    auto journal = std::make_unique<JournalOutput>();
    RETURN_IF_ERROR(journal->Open());
    return journal;
  }
  auto file = std::make_unique<FileOutput>(name, config);
  RETURN_IF_ERROR(file->Open());
  return file;
}

}  // namespace base
