#include "client/client.h"

#include <google/protobuf/message_lite.h>
#include <grpcpp/client_context.h>
#include <grpcpp/completion_queue.h>
#include <grpcpp/generic/generic_stub.h>

#include <algorithm>
#include <atomic>
#include <limits>
#include <mutex>
#include <thread>
#include <utility>

#include "base/check.h"
#include "base/progress.h"
#include "base/random.h"
#include "base/status.h"
#include "client/channel.h"
#include "client/stream.h"
#include "proto/rpc.pb.h"

namespace client {
namespace {

constexpr int kAttemptsMax = 100;
constexpr std::chrono::milliseconds kRetryPause(25);
constexpr std::chrono::seconds kTlsFailureWait(2);
constexpr std::string_view kApiVersion = "3.7";

// Calls that may be repeated whatever became of the first attempt, as in etcd's client: reads, and
// the lease and leadership calls whose repetition does no harm.
constexpr std::string_view kRepeatable[] = {
    kRange.name,       kLeaseGrant.name, kLeaseRevoke.name, kLeaseTimeToLive.name,
    kLeaseLeases.name, kMemberList.name, kAlarm.name,       kStatus.name,
    kHash.name,        kHashKV.name,     kMoveLeader.name,  kAuthStatus.name,
    kUserGet.name,     kUserList.name,   kRoleGet.name,     kRoleList.name,
};

bool MayRepeat(std::string_view method) {
  return std::find(std::begin(kRepeatable), std::end(kRepeatable), method) != std::end(kRepeatable);
}

constexpr std::string_view kOldAuthRevision = "etcdserver: revision of auth store is old";
constexpr std::string_view kAuthIsOff = "etcdserver: authentication is not enabled";

constexpr std::string_view kRefusedByLearner = "etcdserver: rpc not supported for learner";

bool AsksForNewToken(const absl::Status& status) {
  const std::string_view text = base::Message(status);
  return text == "etcdserver: invalid auth token" || text == kOldAuthRevision ||
         text == "etcdserver: user name is empty";
}

class GrpcClient final : public Client {
 public:
  GrpcClient(Options options, std::unique_ptr<Connections> connections)
      : options_(std::move(options)), connections_(std::move(connections)) {
    token_ = options_.jwt_token;
  }

  absl::Status Authenticate(base::Duration timeout) {
    pb::AuthenticateRequest request;
    request.set_name(options_.user);
    request.set_password(options_.password);
    pb::AuthenticateResponse response;
    RETURN_IF_ERROR(
        CallVoter(kAuthenticate.name, request, &response, DeadlineAfter(timeout), {}, 0).status);
    const std::lock_guard lock(token_mutex_);
    token_ = response.token();
    return absl::OkStatus();
  }

  absl::Status CallRaw(std::string_view method, const google::protobuf::MessageLite& request,
                       google::protobuf::MessageLite* response,
                       const CallOptions& options) override {
    if (const size_t size = request.ByteSizeLong(); size > options_.request_bytes_max) {
      const absl::Status status = base::MakeStatus(
          absl::StatusCode::kResourceExhausted,
          "trying to send message larger than max ({} vs. {})", size, options_.request_bytes_max);
      return Report({.endpoint = options_.endpoints.front(), .method = method, .status = status});
    }
    const base::Progress progress("waiting for the server");
    const Deadline deadline = DeadlineAfter(options.timeout);
    absl::Status last;
    for (int attempt = 0; attempt < kAttemptsMax; ++attempt) {
      const uint64_t renewals = renewals_;
      const Attempt outcome = CallVoter(method, request, response, deadline, options, attempt);
      last = outcome.status;
      if (last.ok() || last.code() == absl::StatusCode::kDeadlineExceeded) return last;
      if (AsksForNewToken(last) && !options_.user.empty() && attempt + 1 < kAttemptsMax) {
        RETURN_IF_ERROR(RenewToken(renewals, deadline));
        continue;
      }
      // A certificate is the identity, and a user or role changed meanwhile: nothing was applied.
      if (base::Message(last) == kOldAuthRevision && options_.jwt_token.empty()) continue;
      if (options.fail_fast) return last;
      if (last.code() != absl::StatusCode::kUnavailable || !MayRepeat(method)) return last;
      if (outcome.connection != nullptr) connections_->MoveOn(outcome.connection);
      // A full round over the endpoints failed: do not spin.
      if (attempt % static_cast<int>(connections_->size()) ==
          static_cast<int>(connections_->size()) - 1) {
        if (deadline - std::chrono::system_clock::now() < kRetryPause) {
          return absl::DeadlineExceededError("context deadline exceeded");
        }
        std::this_thread::sleep_for(kRetryPause);
      }
    }
    return last;
  }

  absl::StatusOr<std::unique_ptr<Stream>> OpenStream(std::string_view method,
                                                     const CallOptions& options) override {
    const Deadline deadline = DeadlineAfter(options.timeout);
    if (options_.on_attempt_failed) ReportTlsFailure(method, deadline);
    // Those that are opened again and again. A snapshot must not need a quorum.
    if (!options_.user.empty() && !options.fail_fast &&
        (method == kWatchMethod || method == kLeaseKeepAliveMethod)) {
      RETURN_IF_ERROR(RenewTokenForStream());
    }
    ASSIGN_OR_RETURN(const Connection* connection, connections_->Pick(deadline));
    return StartStreamWhenConnected(connection->dialer, options.fail_fast, method,
                                    NewContext(*connection, deadline, options));
  }

  const std::vector<std::string>& endpoints() const override { return options_.endpoints; }

 private:
  struct Attempt {
    absl::Status status;
    const Connection* connection = nullptr;
  };

  // Calls that were refused together share one login, since each costs the server a password hash.
  absl::Status RenewToken(uint64_t renewals_before_call, Deadline deadline) {
    const std::unique_lock lock(renewal_mutex_, deadline);
    if (!lock) return absl::DeadlineExceededError("context deadline exceeded");
    if (renewals_ == renewals_before_call) {
      last_renewal_ = Authenticate(Remaining(deadline));
      ++renewals_;
    }
    return last_renewal_;
  }

  // A stream cannot be repeated as a call is, and a restart or its age may have ended the token.
  // Nobody can cancel this, so it does not wait long. Unavailable: worth another try.
  absl::Status RenewTokenForStream() {
    const absl::Status status = Authenticate(options_.dial_timeout);
    if (base::Message(status) == kAuthIsOff) return absl::OkStatus();
    return absl::IsDeadlineExceeded(status) ? absl::UnavailableError(status.message()) : status;
  }

  std::unique_ptr<grpc::ClientContext> NewContext(const Connection& connection, Deadline deadline,
                                                  const CallOptions& options) {
    auto context = std::make_unique<grpc::ClientContext>();
    if (deadline != Deadline::max()) context->set_deadline(deadline);
    // For a name the dialer waits: gRPC would wait on addresses that may be out of date.
    context->set_wait_for_ready(!options.fail_fast && !connection.endpoint.needs_lookup());
    context->AddMetadata("client-api-version", std::string(kApiVersion));
    if (options.require_leader) context->AddMetadata("hasleader", "true");
    const std::lock_guard lock(token_mutex_);
    if (!token_.empty()) context->AddMetadata("token", token_);
    return context;
  }

  // A learner refuses a call before it does anything, so the next endpoint may be asked. That one
  // may still be connecting, in which case the learner is picked again.
  Attempt CallVoter(std::string_view method, const google::protobuf::MessageLite& request,
                    google::protobuf::MessageLite* response, Deadline deadline,
                    const CallOptions& options, int attempt) {
    const bool has_others = connections_->size() > 1 && !options.fail_fast;
    for (int refusals = 1;; ++refusals) {
      Attempt outcome = CallOnce(method, request, response, deadline, options, attempt);
      if (!has_others || base::Message(outcome.status) != kRefusedByLearner ||
          refusals == kAttemptsMax || deadline - std::chrono::system_clock::now() < kRetryPause) {
        return outcome;
      }
      connections_->MoveOn(outcome.connection);
      if (refusals > 1) std::this_thread::sleep_for(kRetryPause);
    }
  }

  Attempt CallOnce(std::string_view method, const google::protobuf::MessageLite& request,
                   google::protobuf::MessageLite* response, Deadline deadline,
                   const CallOptions& options, int attempt) {
    absl::StatusOr<const Connection*> picked = connections_->Pick(deadline);
    const absl::StatusOr<Channel> channel =
        picked.ok() ? (*picked)->dialer->Await(deadline, options.fail_fast) : picked.status();
    if (!channel.ok()) {
      return {Report({.endpoint = options_.endpoints.front(),
                      .method = method,
                      .attempt = attempt,
                      .status = channel.status()}),
              nullptr};
    }
    const std::unique_ptr<grpc::ClientContext> context = NewContext(**picked, deadline, options);
    grpc::CompletionQueue queue;
    grpc::GenericStub stub(*channel);
    const grpc::ByteBuffer request_bytes = Serialize(request);
    const auto reader =
        stub.PrepareUnaryCall(context.get(), std::string(method), request_bytes, &queue);
    reader->StartCall();
    grpc::ByteBuffer response_bytes;
    grpc::Status grpc_status;
    reader->Finish(&response_bytes, &grpc_status, this);
    void* tag = nullptr;
    bool ok = false;
    CHECK(queue.Next(&tag, &ok));
    absl::Status status = FromGrpc(grpc_status);
    if (status.ok() && !Parse(response_bytes, response)) {
      status = base::MakeStatus(absl::StatusCode::kDataLoss,
                                "the response to {} from {} could not be parsed", method,
                                (*picked)->endpoint.typed);
    }
    if (!status.ok()) {
      const std::string peer = context->peer();
      status = Report({.endpoint = (*picked)->endpoint.typed,
                       .peer = peer,
                       .method = method,
                       .attempt = attempt,
                       .status = status});
    }
    return {std::move(status), *picked};
  }

  // Returns the status for the caller. Why there was no connection goes into the log, as with
  // etcd's client, or else into that status.
  absl::Status Report(const AttemptFailure& failure) const {
    absl::Status explained = connections_->Explain(failure.status);
    if (!options_.on_attempt_failed) return explained;
    options_.on_attempt_failed({.endpoint = failure.endpoint,
                                .peer = failure.peer,
                                .method = failure.method,
                                .attempt = failure.attempt,
                                .status = explained});
    return failure.status;
  }

  // A stream may wait for its connection without end, so the reason is logged beforehand.
  void ReportTlsFailure(std::string_view method, Deadline deadline) const {
    const absl::Status failure =
        connections_->AwaitTlsFailure(std::min(deadline, DeadlineAfter(kTlsFailureWait)));
    if (failure.ok()) return;
    options_.on_attempt_failed(
        {.endpoint = options_.endpoints.front(),
         .method = method,
         .status = absl::Status(absl::StatusCode::kUnavailable, failure.message())});
  }

  const Options options_;
  const std::unique_ptr<Connections> connections_;
  std::timed_mutex renewal_mutex_;
  std::atomic<uint64_t> renewals_ = 0;  // that have ended
  absl::Status last_renewal_;           // guarded by renewal_mutex_
  std::mutex token_mutex_;
  std::string token_;  // guarded by token_mutex_
};

}  // namespace

absl::StatusOr<std::unique_ptr<Client>> Client::Open(Options options) {
  ASSIGN_OR_RETURN(std::unique_ptr<Connections> connections, Connections::Open(options));
  const bool has_user = !options.user.empty();
  const base::Duration dial_timeout = options.dial_timeout;
  const auto on_auth_not_enabled = options.on_auth_not_enabled;
  auto client = std::make_unique<GrpcClient>(std::move(options), std::move(connections));
  if (has_user) {
    const absl::Status status = client->Authenticate(dial_timeout);
    if (base::Message(status) == kAuthIsOff) {
      if (on_auth_not_enabled) on_auth_not_enabled();
    } else if (!status.ok()) {
      return status;
    }
  }
  return client;
}

absl::StatusOr<std::unique_ptr<Stream>> Client::OpenServerStream(
    std::string_view method, const google::protobuf::MessageLite& request,
    const CallOptions& options) {
  ASSIGN_OR_RETURN(std::unique_ptr<Stream> stream, OpenStream(method, options));
  RETURN_IF_ERROR(stream->Write(request));
  stream->WritesDone();
  return stream;
}

}  // namespace client
