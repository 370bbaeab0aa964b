#include "base/process.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <system_error>
#include <thread>
#include <utility>

#include "base/check.h"
#include "base/status.h"

namespace base {
namespace {

class ChildPipe {
 public:
  ChildPipe() = default;
  ~ChildPipe() {
    CloseWriteEnd();
    if (ends_[0] >= 0) ::close(ends_[0]);
  }
  ChildPipe(const ChildPipe&) = delete;
  ChildPipe& operator=(const ChildPipe&) = delete;

  bool Open() { return ::pipe2(ends_, O_CLOEXEC) == 0; }
  int read_end() const { return ends_[0]; }
  int write_end() const { return ends_[1]; }
  void CloseWriteEnd() {
    if (ends_[1] >= 0) ::close(std::exchange(ends_[1], -1));
  }

 private:
  int ends_[2] = {-1, -1};
};

absl::Status StartFailure(int error) {
  return absl::FailedPreconditionError(std::generic_category().message(error));
}

// Not left to execvp, which would hand a file that is no program to the shell.
absl::StatusOr<std::string> FindProgram(const std::string& name) {
  if (name.find('/') != std::string::npos) return name;
  const char* path = std::getenv("PATH");
  for (std::string_view rest = path != nullptr ? path : "/bin:/usr/bin"; !rest.empty();) {
    const std::string_view folder = rest.substr(0, rest.find(':'));
    rest.remove_prefix(std::min(folder.size() + 1, rest.size()));
    const std::string file = std::filesystem::path(folder) / name;
    std::error_code missing;
    if (std::filesystem::is_regular_file(file, missing) && ::access(file.c_str(), X_OK) == 0) {
      return file;
    }
  }
  return absl::NotFoundError(std::generic_category().message(ENOENT));
}

// Programs differ in which of two variables with one name they take, so there is only one.
std::vector<std::string> ChildEnvironment(const ProcessOptions& options) {
  std::vector<std::string> variables;
  for (char** inherited = ::environ; *inherited != nullptr; ++inherited) {
    const std::string_view variable = *inherited;
    const std::string_view name = variable.substr(0, variable.find('=') + 1);
    const auto replaces = [&](const std::string& set) { return set.starts_with(name); };
    const bool hidden = !options.hidden_prefix.empty() && name.starts_with(options.hidden_prefix);
    if (!hidden && std::none_of(options.variables.begin(), options.variables.end(), replaces)) {
      variables.emplace_back(variable);
    }
  }
  variables.insert(variables.end(), options.variables.begin(), options.variables.end());
  return variables;
}

std::vector<char*> ExecVector(const std::vector<std::string>& words) {
  std::vector<char*> pointers(words.size() + 1);
  for (size_t i = 0; i < words.size(); ++i) pointers[i] = const_cast<char*>(words[i].c_str());
  return pointers;
}

// Between fork and exec, with all signals blocked: async-signal-safe calls only. False sets errno.
bool PrepareChild(const ProcessOptions& options, pid_t parent) {
  // The parent's handlers must not run here, where they would clean up what it still uses.
  for (int number = 1; number < NSIG; ++number) {
    struct sigaction action {};
    if (::sigaction(number, nullptr, &action) != 0) continue;
    if (action.sa_handler != SIG_IGN || number == SIGPIPE) ::signal(number, SIG_DFL);
  }
  sigset_t none;
  sigemptyset(&none);
  ::sigprocmask(SIG_SETMASK, &none, nullptr);
  if (options.dies_with_thread) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (::getppid() != parent) ::_exit(127);
  }
  if (options.own_group && ::setpgid(0, 0) != 0) return false;
  if (options.output_fd >= 0 && ::dup2(options.output_fd, STDOUT_FILENO) < 0) return false;
  if (options.error_fd >= 0 && ::dup2(options.error_fd, STDERR_FILENO) < 0) return false;
  if (options.input_fd >= 0) {
    if (::dup2(options.input_fd, STDIN_FILENO) < 0) return false;
  } else if (!options.inherit_input) {
    ::close(STDIN_FILENO);
    if (::open("/dev/null", O_RDONLY) != STDIN_FILENO) {  // an empty root has none
      int ends[2];
      if (::pipe(ends) != 0 || ::close(ends[1]) != 0) return false;
    }
  }
  return options.working_dir.empty() || ::chdir(options.working_dir.c_str()) == 0;
}

}  // namespace

std::string ProcessExit::Text() const {
  return signal != 0 ? fmt::format("was killed by signal {}", signal)
                     : fmt::format("ended with exit code {}", code);
}

absl::StatusOr<std::unique_ptr<Process>> Process::Start(const ProcessOptions& options) {
  CHECK(!options.command.empty());
  ASSIGN_OR_RETURN(std::string program, FindProgram(options.command[0]));
  if (!options.working_dir.empty()) {
    std::error_code failed;
    program = std::filesystem::absolute(program, failed);
    if (failed) return StartFailure(failed.value());
  }
  const std::vector<std::string> variables = ChildEnvironment(options);
  const std::vector<char*> arguments = ExecVector(options.command);
  const std::vector<char*> environment = ExecVector(variables);
  // With an ignored SIGCHLD, which a parent can pass down, the kernel would discard exit statuses.
  struct sigaction on_child {};
  if (::sigaction(SIGCHLD, nullptr, &on_child) == 0 && on_child.sa_handler == SIG_IGN) {
    ::signal(SIGCHLD, SIG_DFL);
  }
  // A successful exec closes it; otherwise it carries errno.
  ChildPipe failure;
  if (!failure.Open()) return StartFailure(errno);

  sigset_t all, before;
  sigfillset(&all);
  ::pthread_sigmask(SIG_SETMASK, &all, &before);
  const pid_t parent = ::getpid();
  const pid_t pid = ::fork();
  if (pid == 0) {
    if (PrepareChild(options, parent))
      ::execve(program.c_str(), arguments.data(), environment.data());
    const int why = errno;
    [[maybe_unused]] const ssize_t told = ::write(failure.write_end(), &why, sizeof why);
    ::_exit(127);
  }
  int error = errno;
  failure.CloseWriteEnd();
  const bool failed = pid < 0 || ::read(failure.read_end(), &error, sizeof error) > 0;
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  if (!failed) return std::unique_ptr<Process>(new Process(pid, options.own_group));
  if (pid > 0) Process(pid, /*own_group=*/false).Wait();
  return StartFailure(error);
}

Process::~Process() {
  Signal(SIGKILL);
  Wait();
}

void Process::Signal(int signal) {
  if (!exit_.has_value()) ::kill(own_group_ ? -pid_ : pid_, signal);
}

std::optional<ProcessExit> Process::Reap(bool wait) {
  while (!exit_.has_value()) {
    int status = 0;
    const pid_t ended = ::waitpid(pid_, &status, wait ? 0 : WNOHANG);
    if (ended == 0) break;
    if (ended < 0 && errno == EINTR) continue;
    CHECK(ended == pid_);
    exit_ = WIFSIGNALED(status) ? ProcessExit{.signal = WTERMSIG(status)}
                                : ProcessExit{.code = WEXITSTATUS(status)};
  }
  return exit_;
}

absl::Status RunForOutput(ProcessOptions options, const OutputLimits& limits, std::string* output) {
  constexpr int kPollMs = 10;
  ChildPipe pipe;
  const bool opened = pipe.Open();
  options.output_fd = pipe.write_end();
  const absl::StatusOr<std::unique_ptr<Process>> process =
      opened ? Process::Start(options) : StartFailure(errno);
  if (!process.ok()) {
    return MakeStatus(absl::StatusCode::kNotFound, "cannot be started: {}",
                      Message(process.status()));
  }
  pipe.CloseWriteEnd();

  const Duration deadline = SystemClock().Monotonic() + limits.timeout;
  output->resize(limits.bytes_max + 1);
  size_t size = 0;
  std::optional<ProcessExit> exit;
  while (true) {
    pollfd readable{.fd = pipe.read_end(), .events = POLLIN};
    const int ready = ::poll(&readable, 1, exit.has_value() ? 0 : kPollMs);
    const ssize_t got =
        ready > 0 ? ::read(pipe.read_end(), output->data() + size, output->size() - size) : ready;
    if (got < 0 && errno != EINTR)
      return absl::InternalError(std::generic_category().message(errno));
    size += static_cast<size_t>(std::max<ssize_t>(got, 0));
    if (size > limits.bytes_max) {
      return MakeStatus(absl::StatusCode::kInvalidArgument, "prints too much: more than {} bytes",
                        limits.bytes_max);
    }
    if (got == 0 && exit.has_value()) break;
    if (got == 0) exit = (*process)->Poll();
    if (exit.has_value()) continue;
    if (SystemClock().Monotonic() >= deadline) {
      return MakeStatus(absl::StatusCode::kDeadlineExceeded, "did not finish within {} ms",
                        limits.timeout / std::chrono::milliseconds(1));
    }
    // The pipe is at its end, so poll does not wait.
    if (got == 0 && ready > 0) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  output->resize(size);
  return exit->ok() ? absl::OkStatus() : absl::FailedPreconditionError(exit->Text());
}

}  // namespace base
