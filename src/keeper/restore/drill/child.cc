#include "drill/child.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <netinet/in.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <string_view>
#include <system_error>
#include <thread>

#include "base/status.h"

namespace drill {
namespace {

constexpr base::Duration kTermGrace = std::chrono::seconds(10);
constexpr base::Duration kChildPoll = std::chrono::milliseconds(20);
constexpr size_t kLastWordsBytes = 400;

std::string FromAnyDirectory(const std::string& program) {
  if (program.find('/') == std::string::npos) return program;
  std::error_code error;
  const std::string path = std::filesystem::absolute(program, error);
  return error ? program : path;
}

}  // namespace

absl::StatusOr<std::unique_ptr<Child>> Child::Start(const std::string& program,
                                                    const std::vector<std::string>& arguments,
                                                    const std::string& log_path,
                                                    std::string_view hidden_prefix,
                                                    const std::string& working_dir,
                                                    const std::vector<std::string>& variables) {
  const int log_fd = ::open(log_path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
  if (log_fd < 0) {
    return base::MakeStatus(absl::StatusCode::kInternal, "open {}: {}", log_path,
                            std::strerror(errno));
  }
  base::ProcessOptions options{.command = {FromAnyDirectory(program)},
                               .variables = variables,
                               .hidden_prefix = std::string(hidden_prefix),
                               .working_dir = working_dir,
                               .output_fd = log_fd,
                               .error_fd = log_fd,
                               .dies_with_thread = true};
  options.command.insert(options.command.end(), arguments.begin(), arguments.end());
  auto process = base::Process::Start(options);
  ::close(log_fd);
  if (process.ok()) {
    // If memory runs out, the kernel is to kill this rather than the daemon or a member.
    std::ofstream(fmt::format("/proc/{}/oom_score_adj", (*process)->pid())) << 1000;
    return std::unique_ptr<Child>(new Child(*std::move(process), log_path));
  }
  return base::MakeStatus(absl::StatusCode::kNotFound, "{} cannot be started: {}", program,
                          base::Message(process.status()));
}

bool Child::Running(std::string* how) {
  const std::optional<base::ProcessExit> ended = process_->Poll();
  if (!ended.has_value()) return true;
  on_signal_.reset();
  *how = ended->Text();
  return false;
}

bool Child::Succeeded() {
  const std::optional<base::ProcessExit> ended = process_->Poll();
  return ended.has_value() && ended->ok();
}

std::string Child::LastWords(base::Files& files) const {
  const auto log = base::ReadFile(files, log_path_);
  if (!log.ok()) return "";
  return log->substr(log->size() > kLastWordsBytes ? log->size() - kLastWordsBytes : 0);
}

Child::~Child() {
  std::string how;
  process_->Signal(SIGTERM);
  for (base::Duration waited{0}; waited < kTermGrace && Running(&how); waited += kChildPoll) {
    std::this_thread::sleep_for(kChildPoll);
  }
}

absl::StatusOr<int> FreePort() {
  const int fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t length = sizeof address;
  const bool found = fd >= 0 && ::bind(fd, reinterpret_cast<sockaddr*>(&address), length) == 0 &&
                     ::getsockname(fd, reinterpret_cast<sockaddr*>(&address), &length) == 0;
  const int error = errno;
  if (fd >= 0) ::close(fd);
  if (found) return static_cast<int>(ntohs(address.sin_port));
  return base::MakeStatus(absl::StatusCode::kResourceExhausted, "no free port: {}",
                          std::strerror(error));
}

}  // namespace drill
