#include "client/channel.h"

#include <google/protobuf/message_lite.h>
#include <grpc/grpc.h>
#include <grpc/support/log.h>
#include <grpcpp/create_channel.h>
#include <grpcpp/security/credentials.h>
#include <grpcpp/support/channel_arguments.h>
#include <grpcpp/support/proto_buffer_reader.h>

#include <algorithm>
#include <limits>

#include "absl/synchronization/mutex.h"
#include "base/status.h"
#include "client/droppable_channel.h"

namespace client {
namespace {

// gRPC for Go raises a shorter keepalive time to this; grpc here would ping as told and be sent
// away by the server.
constexpr base::Duration kKeepaliveTimeMin = std::chrono::seconds(10);

int Milliseconds(base::Duration duration) {
  const auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(duration).count();
  return static_cast<int>(std::min<int64_t>(ms, std::numeric_limits<int>::max()));
}

grpc::ChannelArguments Arguments(const Options& options, const Endpoint& endpoint, bool secure) {
  grpc::ChannelArguments arguments;
  arguments.SetMaxReceiveMessageSize(
      options.response_bytes_max == 0
          ? -1
          : static_cast<int>(
                std::min<uint64_t>(options.response_bytes_max, std::numeric_limits<int>::max())));
  arguments.SetMaxSendMessageSize(-1);
  if (options.read_ahead_bytes > 0) {
    arguments.SetInt(GRPC_ARG_HTTP2_BDP_PROBE, 0);
    arguments.SetInt(GRPC_ARG_HTTP2_STREAM_LOOKAHEAD_BYTES,
                     static_cast<int>(options.read_ahead_bytes));
  }
  arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  arguments.SetInt(GRPC_ARG_ENABLE_RETRIES, 0);
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  arguments.SetInt(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, 100);
  // Despite its name, this is how long one attempt to connect may take, the TLS handshake included.
  arguments.SetInt(GRPC_ARG_MIN_RECONNECT_BACKOFF_MS,
                   std::max(5000, Milliseconds(options.dial_timeout)));
  arguments.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 3000);
  if (options.keepalive_time.count() > 0) {
    arguments.SetInt(GRPC_ARG_KEEPALIVE_TIME_MS,
                     Milliseconds(std::max(options.keepalive_time, kKeepaliveTimeMin)));
    arguments.SetInt(GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0);
    if (options.keepalive_timeout.count() > 0) {
      arguments.SetInt(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, Milliseconds(options.keepalive_timeout));
    }
  }
  if (!endpoint.authority.empty()) {
    arguments.SetString(GRPC_ARG_DEFAULT_AUTHORITY, endpoint.authority);
  }
  if (secure && !options.tls.server_name.empty()) {
    arguments.SetSslTargetNameOverride(options.tls.server_name);
  } else if (secure && endpoint.target.substr(0, 5) == "unix:") {
    // This name is also the authority of each call. The certificate is checked without the port.
    const std::string& name = endpoint.authority.empty() ? endpoint.host : endpoint.authority;
    arguments.SetSslTargetNameOverride(name.empty() ? "localhost" : name);
  }
  return arguments;
}

// What the server's certificate must be valid for.
std::string ServerName(const TlsOptions& tls, const Endpoint& endpoint) {
  if (!tls.server_name.empty()) return tls.server_name;
  return endpoint.host.empty() ? "localhost" : endpoint.host;
}

bool IsSecure(const Options& options, const Endpoint& endpoint) {
  switch (endpoint.security) {
    case EndpointSecurity::kAlways:
      return true;
    case EndpointSecurity::kNever:
      return false;
    case EndpointSecurity::kAsConfigured:
      break;
  }
  return !options.insecure_transport || !options.tls.cert_file.empty() ||
         !options.tls.ca_file.empty() || options.tls.skip_verify;
}

}  // namespace

Deadline DeadlineAfter(base::Duration timeout) {
  if (timeout.count() <= 0) return Deadline::max();
  return std::chrono::system_clock::now() + std::chrono::duration_cast<Deadline::duration>(timeout);
}

base::Duration Remaining(Deadline deadline) {
  if (deadline == Deadline::max()) return {};
  return std::max<base::Duration>(deadline - std::chrono::system_clock::now(),
                                  std::chrono::milliseconds(1));
}

absl::StatusOr<std::unique_ptr<Connections>> Connections::Open(const Options& options) {
  if (options.endpoints.empty()) {
    return absl::FailedPreconditionError("etcdclient: no available endpoints");
  }
  // What the transport has to say about failed handshakes and the like ends up in the status of the
  // calls.
  if (!options.transport_logs) gpr_set_log_function([](gpr_log_func_args*) {});
  // Debian builds Abseil with this aid to debugging, which costs each of gRPC's locks a graph
  // search.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  const TlsOptions& tls = options.tls;
  TlsMaterial material;
  bool tls_read = false;
  auto connections = std::make_unique<Connections>();
  for (const std::string& text : options.endpoints) {
    Connection connection{
        .endpoint = ParseEndpoint(text), .dialer = nullptr, .handshakes = nullptr};
    const bool secure = IsSecure(options, connection.endpoint);
    // A certificate that is named is read even when nothing uses it, so that a wrong name is
    // noticed.
    if (!tls_read &&
        (secure || !tls.cert_file.empty() || !tls.key_file.empty() || !tls.ca_file.empty())) {
      ASSIGN_OR_RETURN(material, ReadTls(tls));
      tls_read = true;
    }
    if (secure) connection.handshakes = std::make_shared<Handshakes>();
    const auto credentials = secure ? TlsCredentials(material, ServerName(tls, connection.endpoint),
                                                     connection.handshakes)
                                    : grpc::InsecureChannelCredentials();
    const grpc::ChannelArguments arguments = Arguments(options, connection.endpoint, secure);
    connection.dialer = std::make_shared<Dialer>(
        connection.endpoint, [credentials, arguments](const std::string& target) {
          return NewDroppableChannel(target, credentials, arguments);
        });
    connections->connections_.push_back(std::move(connection));
  }
  return connections;
}

absl::StatusOr<const Connection*> Connections::Pick(Deadline deadline) {
  const size_t count = connections_.size();
  const size_t first = preferred_.load(std::memory_order_relaxed);
  if (count == 1) return &connections_[0];
  for (;;) {
    for (size_t i = 0; i < count; ++i) {
      const Connection& connection = connections_[(first + i) % count];
      if (connection.dialer->Poll() == GRPC_CHANNEL_READY) {
        preferred_.store((first + i) % count, std::memory_order_relaxed);
        return &connection;
      }
    }
    if (std::chrono::system_clock::now() >= deadline) {
      return absl::DeadlineExceededError("context deadline exceeded");
    }
    Wait(deadline);
  }
}

void Connections::Wait(Deadline deadline) const {
  // gRPC reads its sockets only while a thread waits on some channel.
  const auto resolved = std::ranges::find_if(
      connections_, [](const Connection& one) { return one.dialer->channel().ok(); });
  (resolved == connections_.end() ? connections_.front() : *resolved).dialer->Wait(deadline);
}

void Connections::MoveOn(const Connection* failed) {
  const auto index = static_cast<size_t>(failed - connections_.data());
  preferred_.store((index + 1) % connections_.size(), std::memory_order_relaxed);
}

absl::Status Connections::Explain(const absl::Status& status) const {
  const auto resolved = [](const Connection& one) { return one.dialer->channel().ok(); };
  const absl::Status lookup = connections_.front().dialer->channel().status();
  if (!absl::IsDeadlineExceeded(status) || std::ranges::any_of(connections_, resolved))
    return ExplainTls(status);
  return base::MakeStatus(status.code(), "{}: {}", base::Message(status), base::Message(lookup));
}

absl::Status Connections::ExplainTls(const absl::Status& status) const {
  if (!absl::IsDeadlineExceeded(status)) return status;
  std::string cause;
  for (const Connection& connection : connections_) {
    const absl::StatusOr<Channel> channel = connection.dialer->channel();
    if (channel.ok() && (*channel)->GetState(false) == GRPC_CHANNEL_READY) return status;
    if (!cause.empty() || connection.handshakes == nullptr) continue;
    cause = connection.handshakes->Diagnosis();
    if (!cause.empty()) cause = fmt::format("{}: {}", connection.endpoint.typed, cause);
  }
  if (cause.empty()) return status;
  return base::MakeStatus(status.code(), "{}: {}", base::Message(status), cause);
}

absl::Status Connections::AwaitTlsFailure(Deadline deadline) const {
  const absl::Status unexplained = absl::DeadlineExceededError("no connection");
  for (;;) {
    for (const Connection& connection : connections_) {
      if (connection.handshakes == nullptr || connection.dialer->Poll() == GRPC_CHANNEL_READY) {
        return absl::OkStatus();
      }
    }
    if (absl::Status explained = ExplainTls(unexplained); explained != unexplained)
      return explained;
    if (std::chrono::system_clock::now() >= deadline) return absl::OkStatus();
    Wait(deadline);
  }
}

absl::Status FromGrpc(const grpc::Status& status) {
  if (status.ok()) return absl::OkStatus();
  const auto code = static_cast<absl::StatusCode>(status.error_code());
  if (code == absl::StatusCode::kDeadlineExceeded) {
    return absl::DeadlineExceededError("context deadline exceeded");
  }
  constexpr std::string_view kTooLarge = "Received message larger than max";
  if (std::string_view(status.error_message()).substr(0, kTooLarge.size()) == kTooLarge) {
    return absl::Status(code, "grpc: r" + status.error_message().substr(1));  // gRPC for Go's text
  }
  return absl::Status(code, status.error_message());
}

grpc::ByteBuffer Serialize(const google::protobuf::MessageLite& message) {
  grpc::Slice slice(message.ByteSizeLong());
  // The size was just computed and cached, and a new slice is unshared, so writing into it is fine.
  message.SerializeWithCachedSizesToArray(const_cast<uint8_t*>(slice.begin()));
  return grpc::ByteBuffer(&slice, 1);
}

bool Parse(const grpc::ByteBuffer& buffer, google::protobuf::MessageLite* message) {
  if (buffer.Length() == 0) {
    message->Clear();
    return true;
  }
  if (buffer.Length() > static_cast<size_t>(std::numeric_limits<int>::max())) return false;
  // It shares the slices, which a large response would be copied out of otherwise.
  grpc::ByteBuffer slices(buffer);
  grpc::ProtoBufferReader reader(&slices);
  return reader.status().ok() && message->ParseFromZeroCopyStream(&reader);
}

}  // namespace client
