#include "net/grpc_once.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/status.h"

namespace net {
namespace {

constexpr size_t kOnceResponseBytesMax = 4 << 20;
constexpr size_t kOncePrefixBytes = 5;  // "compressed", then the length in 32 bits, big-endian

// The only stream of the connection, as nghttp2's callbacks see it.
struct OnceStream {
  std::string unsent;
  std::string received;
  std::optional<int> grpc_status;
  std::string grpc_message;
  bool closed = false;

  static OnceStream& Of(void* user_data) { return *static_cast<OnceStream*>(user_data); }

  static ssize_t OnSend(nghttp2_session*, int32_t, uint8_t* out, size_t room, uint32_t* flags,
                        nghttp2_data_source*, void* user_data) {
    std::string& rest = Of(user_data).unsent;
    const size_t n = std::min(room, rest.size());
    std::copy_n(rest.begin(), n, out);
    rest.erase(0, n);
    if (rest.empty()) *flags |= NGHTTP2_DATA_FLAG_EOF;
    return static_cast<ssize_t>(n);
  }

  static int OnHeader(nghttp2_session*, const nghttp2_frame*, const uint8_t* name_bytes,
                      size_t name_length, const uint8_t* value_bytes, size_t value_length, uint8_t,
                      void* user_data) {
    const std::string_view name(reinterpret_cast<const char*>(name_bytes), name_length);
    const std::string_view value(reinterpret_cast<const char*>(value_bytes), value_length);
    if (name == "grpc-message") Of(user_data).grpc_message = value;
    if (int code = 0;
        name == "grpc-status" &&
        std::from_chars(value.data(), value.data() + value.size(), code).ec == std::errc()) {
      Of(user_data).grpc_status = code;
    }
    return 0;
  }

  static int OnData(nghttp2_session*, uint8_t, int32_t, const uint8_t* data, size_t length,
                    void* user_data) {
    Of(user_data).received.append(reinterpret_cast<const char*>(data), length);
    return 0;
  }

  static int OnClose(nghttp2_session*, int32_t, uint32_t, void* user_data) {
    Of(user_data).closed = true;
    return 0;
  }
};

using OnceSession = std::unique_ptr<nghttp2_session, void (*)(nghttp2_session*)>;

std::string OncePrefix(size_t message_bytes) {
  std::string prefix(1, '\0');
  for (const int shift : {24, 16, 8, 0}) prefix += static_cast<char>(message_bytes >> shift & 0xff);
  return prefix;
}

absl::Status OnceProtocolError(ssize_t error) {
  return base::MakeStatus(absl::StatusCode::kUnavailable, "HTTP/2: {}",
                          nghttp2_strerror(static_cast<int>(error)));
}

absl::StatusOr<OnceSession> StartOnceSession(const base::Url& url, const GrpcRequest& request,
                                             OnceStream* stream) {
  nghttp2_session_callbacks* callbacks = nullptr;
  CHECK(nghttp2_session_callbacks_new(&callbacks) == 0);
  nghttp2_session_callbacks_set_on_header_callback(callbacks, OnceStream::OnHeader);
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, OnceStream::OnData);
  nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, OnceStream::OnClose);
  nghttp2_session* created = nullptr;
  CHECK(nghttp2_session_client_new(&created, callbacks, stream) == 0);
  nghttp2_session_callbacks_del(callbacks);
  OnceSession session(created, nghttp2_session_del);

  std::vector<nghttp2_nv> headers;
  const auto add = [&headers](std::string_view name, std::string_view value) {
    headers.push_back({.name = reinterpret_cast<uint8_t*>(const_cast<char*>(name.data())),
                       .value = reinterpret_cast<uint8_t*>(const_cast<char*>(value.data())),
                       .namelen = name.size(),
                       .valuelen = value.size(),
                       .flags = NGHTTP2_NV_FLAG_NONE});
  };
  add(":method", "POST");
  add(":scheme", url.tls() ? "https" : "http");
  add(":path", request.path);
  add(":authority", url.is_unix() ? "localhost" : std::string_view(url.host_port));
  add("content-type", "application/grpc");
  add("te", "trailers");
  if (!request.token.empty()) add("token", request.token);
  const nghttp2_data_provider body{.source = {}, .read_callback = OnceStream::OnSend};
  int result = nghttp2_submit_settings(session.get(), NGHTTP2_FLAG_NONE, nullptr, 0);
  if (result == 0) {
    result = nghttp2_submit_request(session.get(), nullptr, headers.data(), headers.size(), &body,
                                    nullptr);
  }
  if (result < 0) return OnceProtocolError(result);
  return session;
}

absl::Status FlushOnceSession(nghttp2_session* session, HttpClient& connection) {
  std::string out;
  while (true) {
    const uint8_t* bytes = nullptr;
    const ssize_t n = nghttp2_session_mem_send(session, &bytes);
    if (n < 0) return OnceProtocolError(n);
    if (n == 0) return connection.WriteAll(out);
    out.append(reinterpret_cast<const char*>(bytes), static_cast<size_t>(n));
  }
}

absl::StatusOr<std::string> OnceResponse(const OnceStream& stream) {
  constexpr int kLastCode = static_cast<int>(absl::StatusCode::kUnauthenticated);
  if (!stream.grpc_status || *stream.grpc_status < 0 || *stream.grpc_status > kLastCode)
    return absl::UnavailableError("the response has no gRPC status");
  if (*stream.grpc_status != 0)
    return absl::Status(static_cast<absl::StatusCode>(*stream.grpc_status), stream.grpc_message);
  const std::string& body = stream.received;
  if (body.size() < kOncePrefixBytes ||
      !body.starts_with(OncePrefix(body.size() - kOncePrefixBytes))) {
    return absl::InternalError("the response is not one uncompressed gRPC message");
  }
  return body.substr(kOncePrefixBytes);
}

}  // namespace

absl::StatusOr<std::string> CallGrpcOnce(const base::Url& url, const GrpcRequest& request,
                                         HttpClientOptions options, base::Duration timeout,
                                         const Interrupt& interrupt) {
  options.tls.alpn = "h2";
  ASSIGN_OR_RETURN(const auto connection, HttpClient::Connect(url, options, interrupt));
  OnceStream stream{.unsent = OncePrefix(request.message.size()).append(request.message)};
  ASSIGN_OR_RETURN(const OnceSession session, StartOnceSession(url, request, &stream));

  const base::Clock& clock = base::SystemClock();
  const base::Duration deadline = clock.Monotonic() + timeout;
  std::vector<char> buffer(16 << 10);
  while (!stream.closed) {
    const base::Duration left = deadline - clock.Monotonic();
    if (left <= base::Duration{}) return absl::DeadlineExceededError("i/o timeout");
    connection->set_timeout(left);
    RETURN_IF_ERROR(FlushOnceSession(session.get(), *connection));
    ASSIGN_OR_RETURN(const size_t n, connection->ReadSocket(buffer.data(), buffer.size()));
    if (n == 0) return absl::UnavailableError("the server closed the connection");
    const ssize_t taken =
        nghttp2_session_mem_recv(session.get(), reinterpret_cast<const uint8_t*>(buffer.data()), n);
    if (taken < 0) return OnceProtocolError(taken);
    if (stream.received.size() > kOnceResponseBytesMax)
      return absl::ResourceExhaustedError("the response is larger than 4 MiB");
  }
  return OnceResponse(stream);
}

}  // namespace net
