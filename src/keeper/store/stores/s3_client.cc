#include "stores/s3_client.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "stores/s3_errors.h"
#include "stores/sigv4.h"
#include "web/client.h"

namespace stores {
namespace {

constexpr size_t kBodyBytesMax = size_t{8} << 20;  // a list of 1000 long keys is far below

bool IsSmall(const S3Request& request) {
  return request.query.empty() && request.bytes <= (uint64_t{1} << 20);
}

bool IsHostCharacter(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' ||
         c == '-' || c == ':' || c == '[' || c == ']';
}

// The URL of the bucket, without a slash at its end.
absl::StatusOr<std::string> BaseUrl(const S3Endpoint& endpoint) {
  std::string_view host = endpoint.url;
  std::string_view scheme;
  for (const std::string_view known : {"https://", "http://"}) {
    if (host.starts_with(known)) scheme = known;
  }
  host.remove_prefix(scheme.size());
  if (host.ends_with('/')) host.remove_suffix(1);
  if (scheme.empty() || host.empty() || !std::all_of(host.begin(), host.end(), IsHostCharacter)) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "S3 endpoint: expected https://HOST or https://HOST:PORT, without a "
                            "path or credentials");
  }
  const std::string& bucket = endpoint.bucket;
  // In a path, B2 allows capitals, GCS allows '_', and Ceph has "tenant:bucket".
  const bool named =
      bucket.size() >= 3 && bucket.size() <= (endpoint.path_style ? 255 : 63) &&
      std::all_of(bucket.begin(), bucket.end(), [&](char c) {
        return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '.' || c == '-' ||
               (endpoint.path_style && (c == '_' || c == ':' || (c >= 'A' && c <= 'Z')));
      });
  if (!named) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "S3 bucket \"{}\": a name has 3 to 63 lower-case letters, digits, '.' "
                            "and '-'; capitals, '_' and ':' need `addressing: path`",
                            bucket.substr(0, 80));
  }
  return endpoint.path_style ? fmt::format("{}{}/{}", scheme, host, web::PercentEncode(bucket))
                             : fmt::format("{}{}.{}", scheme, bucket, host);
}

absl::StatusOr<size_t> ReadRequestBody(const S3Request& request, uint64_t at, char* out, size_t n) {
  if (request.content == nullptr) return request.body.copy(out, n, at);
  ASSIGN_OR_RETURN(const size_t got, request.content->ReadToSend(request.offset + at, out, n));
  if (got == 0) return absl::DataLossError("what is to be stored ends too early");
  return got;
}

}  // namespace

std::string EncodeQuery(const std::map<std::string, std::string>& query) {
  std::string out;
  // Names are plain ASCII, so their order is that of their encoded form.
  for (const auto& [name, value] : query) {
    out += fmt::format("{}{}={}", out.empty() ? "" : "&", web::PercentEncode(name),
                       web::PercentEncode(value));
  }
  return out;
}

std::string_view S3Answer::Header(std::string_view name) const {
  const auto header = headers.find(name);
  return header == headers.end() ? std::string_view() : std::string_view(header->second);
}

S3Client::S3Client(const base::Clock& clock, S3Endpoint endpoint, std::string base_url,
                   S3CredentialsSource credentials)
    : clock_(clock),
      endpoint_(std::move(endpoint)),
      base_url_(std::move(base_url)),
      http_(std::make_unique<web::Client>()),
      credentials_(clock, std::move(credentials)) {}

S3Client::~S3Client() = default;

absl::StatusOr<std::unique_ptr<S3Client>> S3Client::Open(const base::Clock& clock,
                                                         S3Endpoint endpoint,
                                                         S3CredentialsSource credentials) {
  ASSIGN_OR_RETURN(std::string base_url, BaseUrl(endpoint));
  return std::unique_ptr<S3Client>(
      new S3Client(clock, std::move(endpoint), std::move(base_url), std::move(credentials)));
}

std::string S3Client::UrlOf(const S3Request& request) const {
  std::string url = fmt::format("{}/{}", base_url_, web::PercentEncode(request.key, true));
  // A bucket of path style is addressed without the slash.
  if (request.key.empty() && endpoint_.path_style) url.pop_back();
  if (!request.query.empty()) url += fmt::format("?{}", EncodeQuery(request.query));
  return url;
}

absl::StatusOr<S3Answer> S3Client::Send(const S3Request& request, const Deadline& deadline) {
  RETURN_IF_ERROR(deadline.Check(clock_));
  ASSIGN_OR_RETURN(const auto credentials, credentials_.Get());
  ASSIGN_OR_RETURN(S3Answer answer, SendAs(*credentials, request, deadline));
  // Credentials may be revoked before they expire. ExpiredToken and InvalidToken come as 400.
  if (answer.status != 400 && answer.status != 401 && answer.status != 403) return answer;
  const auto renewed = credentials_.Renew(*credentials);
  if (renewed == nullptr) return answer;
  return SendAs(*renewed, request, deadline);
}

absl::StatusOr<S3Answer> S3Client::SendAs(const S3Credentials& credentials,
                                          const S3Request& request, const Deadline& deadline) {
  web::Request sent{.method = request.method,
                    .url = UrlOf(request),
                    .body_bytes_max = kBodyBytesMax,
                    .timeout = deadline.Left(clock_),
                    .stall_timeout = IsSmall(request) ? stall_timeouts_.First(clock_.Monotonic())
                                                      : StallTimeouts::kLongest,
                    .cancelled = [&] { return deadline.Cancelled(); },
                    .tls = {.ca_file = endpoint_.ca_file, .ca_setting = "the store's ca_file"}};
  sent.headers = SignedHeaders({.method = request.method,
                                .url = sent.url,
                                .headers = request.headers,
                                .body_sha256 = request.sha256},
                               credentials, endpoint_.region, clock_.Wall());
  absl::Status ours;  // of the content or the sink, as opposed to the network
  if (request.method == "PUT" || request.method == "POST") {
    sent.upload_bytes = request.bytes;
    sent.upload = [&](uint64_t at, char* out, size_t n) {
      absl::StatusOr<size_t> got = ReadRequestBody(request, at, out, n);
      ours = got.status();
      return got;
    };
  }
  bool begun = false;
  if (request.sink != nullptr) {
    sent.download = [&](const web::Response& head, std::string_view piece) {
      if (!std::exchange(begun, true) && request.before_body)
        ours = request.before_body({.status = head.status, .headers = head.headers});
      if (ours.ok()) ours = request.sink->Write(piece);
      return ours;
    };
  }

  absl::StatusOr<web::Response> response;
  while (true) {
    const base::Duration began = clock_.Monotonic();
    response = http_->Send(sent);
    if (!IsSmall(request) || !ours.ok()) break;
    const std::optional<base::Duration> longer = stall_timeouts_.After(
        {sent.stall_timeout, began, clock_.Monotonic(), response.ok() || begun});
    if (!longer.has_value() || !deadline.Check(clock_).ok()) break;
    sent.stall_timeout = *longer;
    sent.timeout = deadline.Left(clock_);
  }
  RETURN_IF_ERROR(ours);
  if (response.ok()) {
    S3Answer answer{response->status, std::move(response->headers), std::move(response->body)};
    NoteDate(answer);
    return answer;
  }
  const absl::Status late = deadline.Check(clock_);
  return base::Annotate(late.ok() ? response.status() : late,
                        fmt::format("{} {}", request.method, sent.url));
}

absl::StatusOr<S3Answer> S3Client::SendOk(const S3Request& request, const Deadline& deadline) {
  ASSIGN_OR_RETURN(S3Answer answer, Send(request, deadline));
  if (answer.ok()) return answer;
  return ErrorOf(request, answer);
}

absl::Status S3Client::ErrorOf(const S3Request& request, const S3Answer& answer) const {
  S3Failure failure{.request = fmt::format("{} {}", request.method, UrlOf(request)),
                    .bucket = endpoint_.bucket,
                    .region = endpoint_.region,
                    .http_status = answer.status,
                    .error = ParseS3Error(answer.body),
                    .clock_skew = clock_skew()};
  failure.delete_marker = answer.Header("x-amz-delete-marker") == "true";
  if (failure.error.region.empty()) failure.error.region = answer.Header("x-amz-bucket-region");
  if (failure.error.request_id.empty())
    failure.error.request_id = answer.Header("x-amz-request-id");
  return ToStatus(failure);
}

void S3Client::NoteDate(const S3Answer& answer) {
  const std::optional<base::Duration> date = web::ParseDate(answer.Header("date"));
  if (!date.has_value()) return;
  const base::MutexLock lock(mutex_);
  clock_skew_ = *date - clock_.Wall();
}

std::optional<base::Duration> S3Client::clock_skew() const {
  const base::MutexLock lock(mutex_);
  return clock_skew_;
}

}  // namespace stores
