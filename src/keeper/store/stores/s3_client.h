// Signed requests to an S3 server: URLs, credentials, deadlines, and errors in our words.
// Thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/mutex.h"
#include "base/sha256.h"
#include "stores/content.h"
#include "stores/deadline.h"
#include "stores/s3_credentials.h"
#include "stores/stall_timeouts.h"
#include "vault/stream.h"

namespace web {
class Client;
}

namespace stores {

struct S3Endpoint {
  std::string url;  // "https://s3.example.org" or with a port; no path
  std::string bucket;
  std::string region = "us-east-1";
  std::string ca_file;     // empty: what the system trusts
  bool path_style = true;  // else the bucket is part of the host name
};

struct S3Answer {
  long status = 0;
  std::map<std::string, std::string, std::less<>> headers;  // names in lower case
  std::string body;
  bool ok() const { return status >= 200 && status < 300; }
  std::string_view Header(std::string_view name) const;
};

struct S3Request {
  std::string method;
  std::string key;  // empty: the bucket itself
  std::map<std::string, std::string> query;
  std::vector<std::string> headers;  // "name: value"
  // The body: some bytes of a content, or `body`. The digest is that of the bytes sent.
  const Content* content = nullptr;
  uint64_t offset = 0;
  uint64_t bytes = 0;
  std::string body;
  base::Digest sha256 = base::Sha256("");
  // Where the body of a successful answer goes; null: into S3Answer::body.
  vault::Sink* sink = nullptr;
  // Asked before the first byte goes to the sink.
  std::function<absl::Status(const S3Answer&)> before_body;
};

class S3Client {
 public:
  // InvalidArgument when the endpoint or the bucket is not what it should be.
  static absl::StatusOr<std::unique_ptr<S3Client>> Open(const base::Clock& clock,
                                                        S3Endpoint endpoint,
                                                        S3CredentialsSource credentials);
  ~S3Client();

  // An answer of whatever status, or why there is none: Unavailable when it may come another time,
  // FailedPrecondition for certificates, DeadlineExceeded, Cancelled; an error of the content, the
  // sink or `before_body` as it is.
  absl::StatusOr<S3Answer> Send(const S3Request& request, const Deadline& deadline);

  // Send, where an answer that is not 2xx becomes an error (s3_errors.h).
  absl::StatusOr<S3Answer> SendOk(const S3Request& request, const Deadline& deadline);

  // What an answer says went wrong.
  absl::Status ErrorOf(const S3Request& request, const S3Answer& answer) const;

  const S3Endpoint& endpoint() const { return endpoint_; }
  // "https://host/bucket", for messages.
  const std::string& where() const { return base_url_; }
  // How far the server's wall clock is ahead of ours, by its last answer.
  std::optional<base::Duration> clock_skew() const;

 private:
  S3Client(const base::Clock& clock, S3Endpoint endpoint, std::string base_url,
           S3CredentialsSource credentials);
  absl::StatusOr<S3Answer> SendAs(const S3Credentials& credentials, const S3Request& request,
                                  const Deadline& deadline);
  std::string UrlOf(const S3Request& request) const;
  void NoteDate(const S3Answer& answer);

  const base::Clock& clock_;
  const S3Endpoint endpoint_;
  const std::string base_url_;
  const std::unique_ptr<web::Client> http_;
  mutable base::Mutex mutex_;
  std::optional<base::Duration> clock_skew_ ABSL_GUARDED_BY(mutex_);
  StallTimeouts stall_timeouts_;
  S3CredentialsCache credentials_;
};

inline constexpr std::string_view kIfAbsentHeader = "if-none-match: *";

// The sorted query, each name with '='.
std::string EncodeQuery(const std::map<std::string, std::string>& query);

}  // namespace stores
