// How an endpoint as a user types it becomes an address to dial. Pure functions; any thread.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace client {

enum class EndpointSecurity { kAlways, kNever, kAsConfigured };

struct Endpoint {
  std::string typed = {};   // as given, blanks trimmed
  std::string target = {};  // for grpc: "dns:///address:port", "unix:path"; empty for a name
  std::string authority =
      {};                 // value of the :authority header; empty: grpc's default for the target
  std::string host = {};  // name a server certificate must carry: host without port
  EndpointSecurity security = EndpointSecurity::kAsConfigured;
  std::string port = {};

  bool needs_lookup() const { return target.empty(); }
};

// https:// and unixs:// are always encrypted, http://, unix:// and unix: never, anything else as
// configured. unix:///@name is a socket of Linux's abstract names, as Go has it. A text with an
// unknown scheme is kept as it is: dialling it fails, as with etcd's client.
Endpoint ParseEndpoint(std::string_view text);

// The gRPC target that tries these numeric addresses in order.
std::string TargetOf(const std::vector<std::string>& addresses, std::string_view port);

}  // namespace client
