#include "client/snapshot.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <memory>
#include <system_error>

#include "base/files.h"
#include "base/status.h"
#include "commands.h"
#include "engramutl/snapshot_commands.h"
#include "net/sockets.h"
#include "print.h"
#include "session.h"
#include "text.h"

namespace engramctl {
namespace {

// A chunk that takes longer than this means a dead server or link.
constexpr base::Duration kStallTimeout = std::chrono::seconds(30);

void Info(std::string_view message, std::string_view fields = {}) {
  LogLine("info", fmt::format("\"caller\":\"engramctl/snapshot.cc\",\"msg\":{}{}{}",
                              JsonString(message), fields.empty() ? "" : ",", fields));
}

// Drops what has reached the disk from the page cache. On a member's host, a snapshot would
// otherwise push the db out of it. Only advice: where it fails, the pages stay.
class CacheTrimmer {
 public:
  explicit CacheTrimmer(std::string path) : path_(std::move(path)) {}

  void At(uint64_t written_bytes) {
    if (written_bytes < dropped_bytes_ + 2 * kStepBytes) return;
    if (file_.get() < 0) file_ = net::Fd(::open(path_.c_str(), O_RDONLY | O_CLOEXEC));
    dropped_bytes_ += kStepBytes;
    // From the start, since pages that were still being written have stayed.
    ::posix_fadvise(file_.get(), 0, static_cast<off_t>(dropped_bytes_), POSIX_FADV_DONTNEED);
  }

 private:
  static constexpr uint64_t kStepBytes = uint64_t{16} << 20;

  const std::string path_;
  net::Fd file_;
  uint64_t dropped_bytes_ = 0;
};

bool IsStandardOutput(const std::string& path) {
  struct stat named {};
  struct stat output {};
  return ::stat(path.c_str(), &named) == 0 && ::fstat(STDOUT_FILENO, &output) == 0 &&
         named.st_dev == output.st_dev && named.st_ino == output.st_ino;
}

// A rename would put a file in the place of a pipe, a device or the link to a descriptor.
bool IsWrittenInPlace(const std::string& path) {
  std::error_code missing;
  return std::filesystem::is_other(path, missing) || path.starts_with("/dev/fd/") ||
         path.starts_with("/proc/self/fd/") || path == "/dev/stderr" ||
         (std::filesystem::is_symlink(path, missing) && IsStandardOutput(path));
}

absl::StatusOr<client::SnapshotResult> SaveInPlace(client::Client& client, const std::string& path,
                                                   const client::SnapshotOptions& options) {
  const auto failure = [&path] {
    return base::MakeStatus(absl::StatusCode::kFailedPrecondition, "could not write to {} ({})",
                            path, std::generic_category().message(errno));
  };
  const auto close = [](FILE* opened) { std::fclose(opened); };
  const std::unique_ptr<FILE, decltype(close)> file(std::fopen(path.c_str(), "we"), close);
  if (file == nullptr) return failure();
  const auto write = [&](std::string_view bytes) {
    const bool written = std::fwrite(bytes.data(), 1, bytes.size(), file.get()) == bytes.size() &&
                         std::fflush(file.get()) == 0;
    return written ? absl::OkStatus() : failure();
  };
  ASSIGN_OR_RETURN(client::SnapshotResult result, client::StreamSnapshot(client, write, options));
  // A pipe cannot be synced.
  if (::fsync(::fileno(file.get())) != 0 && errno != EINVAL && errno != EROFS) return failure();
  return result;
}

int RunSave(const Invocation& invocation) {
  if (invocation.words.size() != 1) {
    return Fail(kExitBadArguments, "snapshot save expects one argument <filename>");
  }
  Session session;
  if (const int code = LoadSession(invocation, kAllFormats, &session); code != 0) return code;
  const std::vector<std::string>& endpoints = session.options.endpoints;
  if (endpoints.size() > 1) {
    return Fail(kExitInterrupted,
                fmt::format("snapshot must be requested to one selected node, not multiple [{}]",
                            Join(endpoints, " ")));
  }
  if (const int code = Connect(&session); code != 0) return code;
  const std::string& path = invocation.words[0];
  const base::Duration start = base::SystemClock().Monotonic();
  const std::string endpoint_field =
      endpoints.empty() ? "" : fmt::format("\"endpoint\":{}", JsonString(endpoints[0]));
  client::SnapshotOptions options;
  if (session.command_timeout_given) options.timeout = session.command_timeout;
  options.stall_timeout = kStallTimeout;
  CacheTrimmer trimmer(path + ".part");
  options.on_written = [&trimmer](uint64_t bytes) { trimmer.At(bytes); };
  options.on_file_created = [&path] {
    Info("created temporary db file", fmt::format("\"path\":{}", JsonString(path + ".part")));
  };
  options.on_stream_opened = [&endpoint_field] {
    Info("opened snapshot stream; downloading");
    Info("fetching snapshot", endpoint_field);
  };
  options.on_read_done = [] { Info("completed snapshot read; closing"); };
  const absl::StatusOr<client::SnapshotResult> result =
      IsWrittenInPlace(path)
          ? SaveInPlace(*session.client, path, options)
          : client::SaveSnapshot(*session.client, base::PosixFiles(), path, options);
  if (!result.ok()) {
    // What the server refused carries its code here, unlike everywhere else.
    const absl::StatusCode code = result.status().code();
    const bool from_server =
        code == absl::StatusCode::kPermissionDenied || code == absl::StatusCode::kInvalidArgument ||
        code == absl::StatusCode::kUnauthenticated || code == absl::StatusCode::kUnavailable ||
        code == absl::StatusCode::kUnknown;
    return Fail(kExitInterrupted, from_server ? client::RpcErrorText(result.status())
                                              : std::string(base::Message(result.status())));
  }
  Info("fetched snapshot",
       fmt::format("{},\"size\":{},\"took\":{},\"etcd-version\":{}", endpoint_field,
                   JsonString(HumanSize(result->bytes)),
                   JsonString(FormatDuration(base::SystemClock().Monotonic() - start)),
                   JsonString(result->version)));
  Info("saved", fmt::format("\"path\":{}", JsonString(path)));
  std::string out = fmt::format("Snapshot saved at {}\n", path);
  if (!result->version.empty()) out += fmt::format("Server version {}\n", result->version);
  if (!IsStandardOutput(path)) Emit(out);
  return kExitOk;
}

// etcdctl lost `status` and `restore` in 3.6, but runbooks still have them.
template <Command (*Offline)()>
Command FromEngramutl() {
  static constexpr FlagSpec kOfflineFlags[] = {engramutl::kTimeoutFlag};
  Command command = Offline();
  command.persistent_flags = kOfflineFlags;
  command.run = [](const Invocation& invocation) {
    if (const int code = ApplyEnvironment(invocation); code != 0) return code;
    if (const absl::Status status = engramutl::ConfigureLogging(); !status.ok())
      return Fail(kExitError, base::Message(status));
    fmt::print(stderr, "Note: this runs \"engramutl snapshot {}\", which works on local files.\n",
               invocation.command->name);
    return Offline().run(invocation);
  };
  return command;
}

}  // namespace

Command SnapshotCommand() {
  return {.name = "snapshot",
          .usage = "",
          .summary = "Save, inspect and restore snapshot files",
          .group = kMaintenanceGroup,
          .commands = {{.name = "save",
                        .abbreviation = "s",
                        .usage = "<filename>",
                        .summary = "Save a snapshot of one member to a file and verify it",
                        .run = RunSave},
                       FromEngramutl<engramutl::SnapshotStatusCommand>(),
                       FromEngramutl<engramutl::SnapshotRestoreCommand>()}};
}

}  // namespace engramctl
