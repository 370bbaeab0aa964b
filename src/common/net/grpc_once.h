// One unary gRPC call on a connection of its own. The server needs no more of a gRPC client (for
// discovery), and grpc++ would add its libraries and threads to every member. Blocks; any thread
// but a loop.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/urls.h"
#include "net/http_client.h"

namespace net {

struct GrpcRequest {
  std::string_view path;     // "/etcdserverpb.KV/Range"
  std::string_view message;  // protobuf
  std::string_view token;    // of etcd's auth; may be empty
};

// The response message, of at most 4 MiB. Errors: the server's status, or those of HttpClient.
absl::StatusOr<std::string> CallGrpcOnce(const base::Url& url, const GrpcRequest& request,
                                         HttpClientOptions options, base::Duration timeout,
                                         const Interrupt& interrupt);

}  // namespace net
