#include "drill/server.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/un.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <system_error>
#include <thread>

#include "base/status.h"
#include "client/methods.h"
#include "proto/rpc.pb.h"

namespace drill {
namespace {

constexpr base::Duration kServerPoll = std::chrono::milliseconds(10);
constexpr base::Duration kStatusTimeout = std::chrono::milliseconds(200);
constexpr uint64_t kAmpleQuotaBytes = uint64_t{16} << 30;
constexpr size_t kLineBytesMax = 300;

std::string LastLine(base::Files& files, const std::string& path) {
  const auto log = base::ReadFile(files, path);
  if (!log.ok() || log->empty()) return "its log is empty";
  const size_t end = log->find_last_not_of('\n') + 1;
  const size_t begin = log->substr(0, end).rfind('\n') + 1;  // npos + 1: the only line
  return log->substr(begin, std::min(end - begin, kLineBytesMax));
}

}  // namespace

std::string RestoredServer::SocketPath(std::string_view name) const {
  std::string path = base::JoinPath(dir_, name);
  if (path.size() < sizeof(sockaddr_un::sun_path)) return path;
  std::error_code error;
  const std::string pid = std::filesystem::read_symlink("/proc/self", error);
  return error ? path : fmt::format("/proc/{}/fd/{}/{}", pid, dir_fd_.get(), name);
}

absl::StatusOr<std::unique_ptr<RestoredServer>> RestoredServer::Start(
    base::Files& files, base::Clock& clock, const restore::Report& restored,
    const Options& options) {
  const std::string& program = options.program;
  const std::string log_path = base::JoinPath(options.dir, "server.log");
  std::unique_ptr<RestoredServer> server(new RestoredServer());
  server->dir_ = options.dir;
  server->dir_fd_ = net::Fd(::open(options.dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (server->dir_fd_.get() < 0) {
    return base::MakeStatus(absl::StatusCode::kUnavailable, "open {}: {}", options.dir,
                            net::ErrnoText(errno));
  }
  std::vector<std::string> flags = {
      "--name",
      restored.name,
      "--data-dir",
      restored.data_dir,
      "--listen-client-urls",
      kClientUrl,
      "--advertise-client-urls",
      options.port_url.empty() ? kClientUrl : options.port_url,
      "--listen-peer-urls",
      kPeerUrl,
      "--initial-advertise-peer-urls",
      restored.peer_urls,
      "--initial-cluster",
      restored.initial_cluster,
      "--initial-cluster-token",
      restored.token,
      "--quota-backend-bytes",
      std::to_string(options.quota_bytes > 0 ? options.quota_bytes : kAmpleQuotaBytes)};
  // No web page may read it through the owner's browser.
  if (!options.port_url.empty()) {
    flags.insert(flags.end(),
                 {"--host-whitelist", "localhost,127.0.0.1", "--cors", options.port_url});
  }
  // ETCD_WAL_DIR and its like are the settings of this host's real member. Autopilot would compact
  // or repair the data that is to be judged. The program may be etcd, which refuses our flags.
  ASSIGN_OR_RETURN(server->child_, Child::Start(program, flags, log_path, "ETCD_", options.dir,
                                                {"ETCD_ENGRAM_AUTOPILOT=false"}));
  ASSIGN_OR_RETURN(
      server->client_,
      client::Client::Open({.endpoints = {"unix://" + server->SocketPath(kClientSocket)}}));
  const base::Duration until = clock.Monotonic() + options.timeout;
  absl::Status last;
  while (clock.Monotonic() < until) {
    std::string how;
    if (!server->child_->Running(&how)) {
      return base::MakeStatus(absl::StatusCode::kUnavailable, "{} {}: {}", program, how,
                              LastLine(files, log_path));
    }
    const auto status = server->client_->Call(client::kStatus, {}, {.timeout = kStatusTimeout});
    if (status.ok() && status->leader() != 0 && status->errors().empty()) {
      server->version_ = status->version();
      return server;
    }
    last = status.status();
    std::this_thread::sleep_for(kServerPoll);
  }
  return base::MakeStatus(absl::StatusCode::kDeadlineExceeded,
                          "the server did not respond in time: {}", base::Message(last));
}

}  // namespace drill
