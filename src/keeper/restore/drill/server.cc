#include "drill/server.h"

#include <algorithm>
#include <thread>

#include "base/status.h"
#include "client/methods.h"
#include "proto/rpc.pb.h"

namespace drill {
namespace {

constexpr base::Duration kServerPoll = std::chrono::milliseconds(50);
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

absl::StatusOr<std::unique_ptr<RestoredServer>> RestoredServer::Start(
    base::Files& files, base::Clock& clock, const std::string& program,
    const restore::Report& restored, const Addresses& addresses, const std::string& log_path,
    base::Duration timeout, uint64_t quota_bytes) {
  const std::string& endpoint = addresses.endpoint;
  const auto given_or = [](const std::string& given, const std::string& other) {
    return given.empty() ? other : given;
  };
  std::unique_ptr<RestoredServer> server(new RestoredServer());
  std::vector<std::string> flags = {
      "--name",
      restored.name,
      "--data-dir",
      restored.data_dir,
      "--listen-client-urls",
      given_or(addresses.listen, endpoint),
      "--advertise-client-urls",
      given_or(addresses.advertise, endpoint),
      "--listen-peer-urls",
      given_or(addresses.listen_peers, restored.peer_urls),
      "--initial-advertise-peer-urls",
      restored.peer_urls,
      "--initial-cluster",
      restored.initial_cluster,
      "--initial-cluster-token",
      restored.token,
      "--quota-backend-bytes",
      std::to_string(quota_bytes > 0 ? quota_bytes : kAmpleQuotaBytes)};
  // It serves Secrets without authentication, which no web page may read through a local browser.
  if (endpoint.starts_with("http://")) {
    flags.insert(flags.end(), {"--host-whitelist", "localhost,127.0.0.1", "--cors", endpoint});
  }
  // ETCD_WAL_DIR and its like are the settings of this host's real member.
  ASSIGN_OR_RETURN(server->child_,
                   Child::Start(program, flags, log_path, "ETCD_", addresses.working_dir));
  ASSIGN_OR_RETURN(server->client_, client::Client::Open({.endpoints = {endpoint}}));
  const base::Duration until = clock.Monotonic() + timeout;
  absl::Status last;
  while (clock.Monotonic() < until) {
    std::string how;
    if (!server->child_->Running(&how)) {
      return base::MakeStatus(absl::StatusCode::kUnavailable, "{} {}: {}", program, how,
                              LastLine(files, log_path));
    }
    const auto status = server->client_->Call(client::kStatus, {}, {.timeout = kServerPoll * 4});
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
