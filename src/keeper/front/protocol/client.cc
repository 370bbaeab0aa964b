#include "protocol/client.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <string>
#include <thread>
#include <utility>

#include "base/status.h"
#include "net/http_client.h"
#include "protocol/messages.h"
#include "protocol/socket_dir.h"
#include "repository/guard_names.h"

namespace protocol {
namespace {

constexpr base::Duration kOwnerPollEvery = std::chrono::milliseconds(50);
constexpr base::Duration kExplainWaitAfter = std::chrono::seconds(30);

struct RequestKind {
  std::string_view route;
  std::string_view file_content;
};

// A daemon of a release without the socket may still be running after an upgrade. It polls
// `requests` for a file ID that says what is wanted, and writes the response to ID.answer.
class RequestFile {
 public:
  explicit RequestFile(const Caller& caller)
      : files_(caller.env.files),
        dir_(fmt::format("{}/clusters/{}/{}", caller.state_dir, caller.cluster,
                         repository::kRequestsName)),
        request_(fmt::format("{}/{:016x}", dir_, caller.env.random.Next())),
        answer_(request_ + ".answer") {}
  RequestFile(const RequestFile&) = delete;
  RequestFile& operator=(const RequestFile&) = delete;
  ~RequestFile() {
    // Either may not exist, and one that stays does no harm.
    files_.Remove(request_).IgnoreError();
    files_.Remove(answer_).IgnoreError();
  }

  absl::Status Write(std::string_view content) {
    if (base::Exists(files_, request_) || IsAnswered()) return absl::OkStatus();
    RETURN_IF_ERROR(base::MakeDirectories(files_, dir_, 0700));
    return base::WriteFileAtomically(files_, request_, content, 0600);
  }
  bool IsAnswered() const { return base::Exists(files_, answer_); }
  absl::StatusOr<std::string> ReadAnswer() const { return base::ReadFile(files_, answer_); }

 private:
  base::Files& files_;
  const std::string dir_;
  const std::string request_;
  const std::string answer_;
};

absl::StatusOr<std::unique_ptr<net::HttpClient>> ConnectToDaemon(const std::string& state_dir,
                                                                 const net::Interrupt& interrupt) {
  ASSIGN_OR_RETURN(const SocketDir dir, SocketDir::Open(base::JoinPath(state_dir, kSocketDirName)));
  auto connection = net::HttpClient::Connect(
      {.scheme = "unix", .host_port = dir.PathOf(kSocketName)}, {}, interrupt);
  if (connection.ok()) return connection;
  return absl::UnavailableError("no daemon listens on its socket");
}

// The body of the daemon's final response. An error means that the request may be repeated: the
// daemon went away, is stopping or busy, or does not own the cluster's state either.
absl::StatusOr<std::string> PostToDaemon(net::HttpClient& connection, const std::string& target,
                                         base::Duration timeout) {
  connection.set_timeout(std::max(timeout, kOwnerPollEvery));
  RETURN_IF_ERROR(connection.SendRequest({.method = "POST", .target = target}));
  ASSIGN_OR_RETURN(const net::HttpResponseHead head, connection.ReadHead());
  ASSIGN_OR_RETURN(std::string body, connection.ReadBody(kDaemonResponseBytesMax));
  if (head.status == 404 || head.status == 503) {
    return base::Annotate(DecodeSnapshotResponse(body).status(), "the daemon");
  }
  return body;
}

// The body of the daemon's response; nothing if this process became the owner.
absl::StatusOr<std::optional<std::string>> OwnOrRequest(const Caller& caller, TryToOwn try_to_own,
                                                        const RequestKind& kind,
                                                        base::Duration timeout) {
  const base::Clock& clock = caller.env.clock;
  const base::Duration end = clock.Monotonic() + timeout;
  const std::string target = fmt::format("{}{}/{}", kClustersRoute, caller.cluster, kind.route);
  const net::Interrupt never;
  const base::Duration explain_at = clock.Monotonic() + kExplainWaitAfter;
  bool explained = false;
  RequestFile file(caller);
  while (true) {
    if (file.IsAnswered()) {
      ASSIGN_OR_RETURN(std::string answer, file.ReadAnswer());
      return std::optional(std::move(answer));
    }
    ASSIGN_OR_RETURN(const bool own, try_to_own());
    if (own) return std::optional<std::string>();

    const auto connection = ConnectToDaemon(caller.state_dir, never);
    if (!connection.ok()) RETURN_IF_ERROR(file.Write(kind.file_content));
    absl::StatusOr<std::string> body =
        connection.ok() ? PostToDaemon(**connection, target, end - clock.Monotonic())
                        : absl::StatusOr<std::string>(connection.status());
    if (body.ok()) return std::optional(*std::move(body));
    if (clock.Monotonic() >= end) {
      return absl::UnavailableError(fmt::format(
          "another process is using {} and did not respond in time ({}): see the daemon's log",
          caller.state_dir, base::Message(body.status())));
    }
    if (!explained && clock.Monotonic() >= explain_at) {
      caller.note(fmt::format("waiting for another process that is using {} ({})", caller.state_dir,
                              base::Message(body.status())));
      explained = true;
    }
    std::this_thread::sleep_for(kOwnerPollEvery);
  }
}

}  // namespace

absl::StatusOr<std::optional<agent::BackupResult>> OwnOrRequestSnapshot(const Caller& caller,
                                                                        TryToOwn try_to_own,
                                                                        base::Duration timeout) {
  ASSIGN_OR_RETURN(
      const std::optional<std::string> body,
      OwnOrRequest(caller, try_to_own, {.route = "snapshot", .file_content = "full"}, timeout));
  std::optional<agent::BackupResult> result;
  if (body.has_value()) {
    ASSIGN_OR_RETURN(result, DecodeSnapshotResponse(*body));
  }
  return result;
}

absl::StatusOr<std::optional<agent::BundleResult>> OwnOrRequestBundle(const Caller& caller,
                                                                      TryToOwn try_to_own,
                                                                      base::Duration timeout) {
  ASSIGN_OR_RETURN(
      const std::optional<std::string> body,
      OwnOrRequest(caller, try_to_own, {.route = "bundle", .file_content = "bundle"}, timeout));
  std::optional<agent::BundleResult> result;
  if (body.has_value()) {
    ASSIGN_OR_RETURN(result, DecodeBundleResponse(*body));
  }
  return result;
}

bool DaemonListens(const std::string& state_dir) {
  const net::Interrupt never;
  return ConnectToDaemon(state_dir, never).ok();
}

}  // namespace protocol
