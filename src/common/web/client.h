// Requests to other people's HTTP services, over libcurl, with one set of rules: only http and
// https, TLS 1.2 or later, no redirects, bounded responses, and no proxy for loopback addresses.
// Blocking; thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"

namespace web {

// Each of CA, certificate and key is given as a file, as PEM text, or not at all.
struct Tls {
  // The only certificates to trust; an intermediate will do. Without them: those of
  // $SSL_CERT_FILE, or the system's.
  std::string ca_file, ca_pem;
  std::string cert_file, cert_pem;
  std::string key_file, key_pem;
  std::string server_name;  // verified in place of the URL's host
  bool skip_verify = false;
  std::string ca_setting = "the CA file";  // what messages tell the user to correct
};

struct Response {
  long status = 0;
  std::map<std::string, std::string, std::less<>> headers;  // names in lower case
  std::string body;

  bool ok() const { return status >= 200 && status < 300; }
  std::string_view Header(std::string_view name) const;
};

struct Request {
  std::string method = "GET";
  std::string url;                   // sent as it is
  std::vector<std::string> headers;  // "name: value"
  std::string_view body;
  // In place of `body`: copies up to `n` of the `upload_bytes` and returns how many, one at least.
  // It may be asked for an offset twice.
  std::function<absl::StatusOr<size_t>(uint64_t offset, char* out, size_t n)> upload;
  uint64_t upload_bytes = 0;
  // If set, it takes the body of a 2xx response piece by piece, and Response::body stays empty.
  std::function<absl::Status(const Response& head, std::string_view piece)> download;
  size_t body_bytes_max = size_t{16} << 20;  // of Response::body

  base::Duration connect_timeout = std::chrono::seconds(10);
  base::Duration timeout = std::chrono::minutes(1);
  base::Duration stall_timeout{0};  // without a byte; 0: none
  std::function<bool()> cancelled;  // asked about once a second

  Tls tls;
  // Not set: that of $https_proxy, $http_proxy and $no_proxy. Empty: none.
  std::optional<std::string> proxy;
};

// Keeps connections open between requests.
class Client {
 public:
  Client();
  ~Client();
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  // Returns a response of any status. Errors do not name the request: Unavailable if another try
  // may succeed, FailedPrecondition for certificates, Internal for a body that is too long,
  // InvalidArgument for the URL, and those of `upload` and `download` as they are.
  absl::StatusOr<Response> Send(const Request& request);
};

// Whether the URL's host is localhost or a loopback address. InvalidArgument if it is no URL.
absl::StatusOr<bool> IsLoopbackUrl(const std::string& url);

// The value of a Date header, since 1970.
std::optional<base::Duration> ParseDate(std::string_view text);

// Everything but letters, digits and "-._~" as %XX; slashes stay if `keep_slashes`.
std::string PercentEncode(std::string_view text, bool keep_slashes = false);

}  // namespace web
