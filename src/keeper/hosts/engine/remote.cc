#include "engine/remote.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <optional>
#include <sstream>
#include <system_error>

#include "base/check.h"
#include "base/files.h"
#include "base/log.h"
#include "base/shell_command.h"
#include "base/status.h"
#include "text/format.h"

namespace engine {
namespace {

using bundle::Descriptor;

constexpr off_t kOutputBytesMax = off_t{64} << 20;
constexpr int kSshFailed = 255;
constexpr int kLockIsHeld = 75;
constexpr int kHasTerminal = 76;
constexpr int kLockWaitMs = 10 * 60 * 1000;
constexpr int kExitPollMs = 10;
constexpr int kHeartbeatMs = 5000;

constexpr char kPrologue[] = R"sh(set -eu
umask 022
export LC_ALL=C PATH="$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
fail() { printf '%s\n' "$*" >&2; exit 1; }
)sh";

// Gets a script as PortableWord() writes it. A terminal would garble data, and never end the input.
constexpr char kAsRoot[] =
    R"sh(if [ -t 0 ]; then exit 76; fi; script=$(printf %b "$1"); )sh"
    R"sh(if [ "$(id -u)" = 0 ]; then exec sh -c "$script"; else exec sudo -n sh -c "$script"; fi)sh";

// The first lock is held for a whole run, and the second by each script that changes the host. A
// killed run's script may go on for a while, so whoever comes next waits for it.
constexpr char kLockScript[] = R"sh(exec 9>/run/engram-recover.lock
flock -w 10 9 || { cat /run/engram-recover.owner >&2; exit 75; }
printf '%s %s\n' "$run" "$holder" >/run/engram-recover.owner
flock /run/engram-recover.step true
echo engram-locked
while [ -n "$(timeout 60 head -c 1)" ]; do :; done
)sh";

constexpr char kFence[] = R"sh(exec 8>/run/engram-recover.step
flock 8
[ "$(cut -d ' ' -f 1 /run/engram-recover.owner 2>/dev/null)" = "$run" ] ||
  fail "the host has restarted, or another job has taken it over"
)sh";

constexpr char kTunnelScript[] = R"sh(command -v bash >/dev/null || exec nc "$host" "$port"
exec bash -c 'exec 3<>"/dev/tcp/$0/$1" || exit; cat <&0 >&3 & cat <&3 & wait -n; kill $(jobs -p)' "$host" "$port"
)sh";

// One word in any login shell: csh takes no line feed or '!' in quotes, and fish reads "\\" there.
std::string PortableWord(std::string_view text) {
  std::string word = "'";
  for (const char c : text) {
    const bool plain = c != '\n' && c != '!' && c != '\\' && c != '\'';
    word += plain ? std::string(1, c) : fmt::format("\\0{:03o}", static_cast<int>(c));
  }
  return word + "'";
}

absl::Status SystemFailure(std::string_view what) {
  return absl::InternalError(fmt::format("{}: {}", what, std::generic_category().message(errno)));
}

absl::Status AsLocalFailure(const absl::Status& status) {
  if (status.ok()) return status;
  return absl::InternalError(fmt::format("this machine cannot {}", base::Message(status)));
}

Descriptor MemoryFile() { return Descriptor(::memfd_create("recover", MFD_CLOEXEC)); }

off_t SizeOfFile(const Descriptor& file) {
  struct stat info {};
  return ::fstat(file.get(), &info) == 0 ? info.st_size : 0;
}

std::string TextOfFile(const Descriptor& file) {
  std::string text(static_cast<size_t>(std::min(SizeOfFile(file), kOutputBytesMax)), '\0');
  text.resize(
      static_cast<size_t>(std::max<ssize_t>(0, ::pread(file.get(), text.data(), text.size(), 0))));
  return text;
}

std::string LastLineOf(const Descriptor& file) {
  constexpr size_t kLineBytesMax = 400;
  std::string text = TextOfFile(file);
  text.erase(text.find_last_not_of("\r\n. ") + 1);
  return text.substr(text.find_last_of("\r\n") + 1, kLineBytesMax);
}

absl::Status FailureOf(const base::ProcessExit& exit, const Descriptor& errors) {
  if (exit.code == kHasTerminal)
    return absl::FailedPreconditionError("ssh gives its commands a terminal: add -T to --ssh");
  std::string why = LastLineOf(errors);
  if (why.empty()) why = "the command " + exit.Text();
  if (exit.code == kSshFailed || exit.signal != 0) {
    return absl::UnavailableError("cannot be reached: " + why);
  }
  return absl::FailedPreconditionError(why);
}

// A command's output on its way into a file. ssh does not get the file itself, because it exits
// with 0 after a failed write of the last bytes.
class Download {
 public:
  explicit Download(std::unique_ptr<base::File> file) : file_(std::move(file)) {
    int ends[2];
    if (::pipe2(ends, O_CLOEXEC) != 0) return;
    read_end_ = Descriptor(ends[0]);
    write_end_ = Descriptor(ends[1]);
  }

  // For the command. Not open if the pipe could not be created.
  const Descriptor& output() const { return write_end_; }

  void AwaitBytes() const { Readable(kExitPollMs); }

  // Writes all that has arrived. Some file systems report a failed write only at the sync.
  absl::Status Save(bool is_complete) {
    char block[64 << 10];
    while (Readable(0)) {
      const ssize_t size = ::read(read_end_.get(), block, sizeof block);
      if (size < 0) return SystemFailure("cannot receive " + file_->path());
      RETURN_IF_ERROR(AsLocalFailure(file_->Append({block, static_cast<size_t>(size)})));
    }
    return is_complete ? AsLocalFailure(file_->Sync()) : absl::OkStatus();
  }

 private:
  bool Readable(int wait_ms) const {
    pollfd wanted{.fd = read_end_.get(), .events = POLLIN};
    return ::poll(&wanted, 1, wait_ms) > 0;
  }

  const std::unique_ptr<base::File> file_;
  Descriptor read_end_, write_end_;
};

// Whether this user owns the socket that connected from that loopback port.
bool IsOwnConnection(int from_port, int to_port) {
  for (const char* table : {"/proc/net/tcp", "/proc/net/tcp6"}) {
    std::ifstream lines(table);
    for (std::string line; std::getline(lines, line);) {
      std::istringstream words(line);
      std::string skip, local, remote, uid;
      words >> skip >> local >> remote >> skip >> skip >> skip >> skip >> uid;
      if (local.ends_with(fmt::format(":{:04X}", from_port)) &&
          remote.ends_with(fmt::format(":{:04X}", to_port))) {
        return uid == std::to_string(::geteuid());
      }
    }
  }
  return false;
}

}  // namespace

std::string Quote(std::string_view text) {
  std::string word = "'";
  for (const char c : text) word += c == '\'' ? std::string("'\\''") : std::string(1, c);
  return word + "'";
}

std::string AfterTheJob(const std::string& script) {
  return fmt::format(
      "setsid flock -o /run/engram-recover.lock sh -c {} </dev/null >/dev/null 2>&1 8>&- &\n",
      Quote(script));
}

Remote::Remote(std::string ssh, std::string destination)
    : ssh_(std::move(ssh)), destination_(std::move(destination)) {}

Remote::~Remote() {
  if (lock_socket_.open()) ::shutdown(lock_socket_.get(), SHUT_RDWR);
  if (heartbeat_.joinable()) heartbeat_.join();
}

absl::StatusOr<std::vector<std::string>> Remote::Command(const std::string& script) const {
  const std::string line =
      fmt::format("sh -c {} sh {}", Quote(kAsRoot), PortableWord(kPrologue + script));
  const bool local =
      destination_ == "localhost" || destination_ == "127.0.0.1" || destination_ == "::1";
  if (local && ssh_ == kDefaultSsh) return base::ShellCommand(line);
  return base::ShellCommand(ssh_, {destination_, line});
}

absl::StatusOr<std::unique_ptr<base::Process>> Remote::Attach(const std::string& script, int socket,
                                                              int error_fd) const {
  ASSIGN_OR_RETURN(const auto command, Command(script));
  return base::Process::Start(
      {.command = command, .input_fd = socket, .output_fd = socket, .error_fd = error_fd});
}

absl::StatusOr<std::string> Remote::Run(const std::string& script, const Transfer& transfer) const {
  const Descriptor input =
      transfer.input_file.empty()
          ? MemoryFile()
          : Descriptor(::open(transfer.input_file.c_str(), O_RDONLY | O_CLOEXEC));
  std::optional<Download> download;
  if (!transfer.output_file.empty()) {
    auto file = base::PosixFiles().Open(transfer.output_file,
                                        {.write = true, .create = true, .truncate = true});
    RETURN_IF_ERROR(AsLocalFailure(file.status()));
    download.emplace(*std::move(file));
  }
  const Descriptor printed = MemoryFile();
  const Descriptor& output = download.has_value() ? download->output() : printed;
  const Descriptor errors = MemoryFile();
  const std::string_view bytes = transfer.input;
  if (!input.open() || !output.open() || !errors.open() ||
      (!bytes.empty() && ::pwrite(input.get(), bytes.data(), bytes.size(), 0) !=
                             static_cast<ssize_t>(bytes.size()))) {
    return SystemFailure("cannot prepare a command for " + destination_);
  }
  ASSIGN_OR_RETURN(const auto command, Command(script));
  ASSIGN_OR_RETURN(const auto process, base::Process::Start({.command = command,
                                                             .input_fd = input.get(),
                                                             .output_fd = output.get(),
                                                             .error_fd = errors.get()}));
  const base::Clock& clock = base::SystemClock();
  const base::Duration began = clock.Monotonic();
  while (true) {
    const std::optional<base::ProcessExit> exit = process->Poll();
    if (download.has_value()) RETURN_IF_ERROR(download->Save(/*is_complete=*/exit.has_value()));
    const off_t kept = SizeOfFile(errors) + SizeOfFile(printed);
    if (kept > kOutputBytesMax) return absl::FailedPreconditionError("it printed more than 64 MiB");
    if (exit.has_value() && !exit->ok()) return FailureOf(*exit, errors);
    const base::Duration took = clock.Monotonic() - began;
    if (exit.has_value()) {
      if (login_time() == base::Duration(0) || took < login_time()) quickest_run_ = took;
      return TextOfFile(printed);
    }
    if (took > transfer.timeout) {
      return absl::UnavailableError("no response within " + text::SpanText(transfer.timeout));
    }
    if (download.has_value()) {
      download->AwaitBytes();
    } else {
      std::this_thread::sleep_for(std::chrono::milliseconds(kExitPollMs));
    }
  }
}

absl::Status Remote::Lock(const std::string& run_id, const std::string& holder) {
  CHECK(run_id_.empty());
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
    return SystemFailure("socket");
  lock_socket_ = Descriptor(ends[0]);
  const Descriptor errors = MemoryFile();
  {
    const Descriptor theirs(ends[1]);
    ASSIGN_OR_RETURN(lock_session_, Attach(fmt::format("run={} holder={}\n{}", Quote(run_id),
                                                       Quote(holder), kLockScript),
                                           theirs.get(), errors.get()));
  }

  pollfd readable{.fd = lock_socket_.get(), .events = POLLIN};
  for (std::string said; !said.ends_with("engram-locked\n");) {
    char c = 0;
    if (::poll(&readable, 1, kLockWaitMs) <= 0) return absl::UnavailableError("does not respond");
    if (::read(readable.fd, &c, 1) == 1) {
      said += c;
      continue;
    }
    const base::ProcessExit exit = lock_session_->Wait();
    if (exit.code != kLockIsHeld) return FailureOf(exit, errors);
    const std::string owner = LastLineOf(errors);
    if (owner.starts_with(run_id + " ")) {
      return absl::AlreadyExistsError("this is the host of another member too: check --host");
    }
    return absl::AlreadyExistsError("another job is running, started by " +
                                    owner.substr(owner.find(' ') + 1));
  }
  run_id_ = run_id;
  heartbeat_ = std::thread([readable]() mutable {
    while (::poll(&readable, 1, kHeartbeatMs) == 0 &&
           ::send(readable.fd, ".", 1, MSG_NOSIGNAL) == 1) {
    }
  });
  return absl::OkStatus();
}

absl::Status Remote::Change(const std::string& script, const Transfer& transfer) const {
  CHECK(!run_id_.empty());
  return Run(fmt::format("run={}\n{}{}", Quote(run_id_), kFence, script), transfer).status();
}

absl::StatusOr<std::unique_ptr<Tunnel>> Tunnel::Open(const Remote& remote, const std::string& host,
                                                     const std::string& port) {
  Descriptor listener(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  auto* const generic = reinterpret_cast<sockaddr*>(&address);
  socklen_t size = sizeof address;
  if (::bind(listener.get(), generic, size) != 0 || ::listen(listener.get(), SOMAXCONN) != 0 ||
      ::getsockname(listener.get(), generic, &size) != 0) {
    return SystemFailure("cannot listen on 127.0.0.1");
  }
  std::unique_ptr<Tunnel> tunnel(new Tunnel(std::move(listener), ntohs(address.sin_port)));
  tunnel->thread_ =
      std::thread(&Tunnel::Serve, tunnel.get(), std::cref(remote),
                  fmt::format("host={} port={}\n{}", Quote(host), Quote(port), kTunnelScript));
  return tunnel;
}

Tunnel::~Tunnel() {
  ::shutdown(listener_.get(), SHUT_RDWR);
  thread_.join();
}

std::string Tunnel::address() const { return fmt::format("127.0.0.1:{}", port_); }

// A connection that cannot be forwarded is closed, which is what its client reports.
void Tunnel::Serve(const Remote& remote, const std::string& script) const {
  const Descriptor nowhere(::open("/dev/null", O_WRONLY | O_CLOEXEC));
  std::vector<std::unique_ptr<base::Process>> sessions;
  while (true) {
    sockaddr_in peer{};
    socklen_t size = sizeof peer;
    const Descriptor socket(
        ::accept4(listener_.get(), reinterpret_cast<sockaddr*>(&peer), &size, SOCK_CLOEXEC));
    if (!socket.open() && errno != EINTR && errno != ECONNABORTED) return;
    if (!socket.open() || !IsOwnConnection(ntohs(peer.sin_port), port_)) continue;
    std::erase_if(sessions, [](const auto& session) { return session->Poll().has_value(); });
    auto session = remote.Attach(script, socket.get(), nowhere.get());
    if (session.ok()) {
      sessions.push_back(*std::move(session));
    } else {
      LOG_ERROR("cannot start ssh", {"host", remote.destination()}, {"error", session.status()});
    }
  }
}

}  // namespace engine
