#include "web/client.h"

#include <curl/curl.h>
#include <fmt/format.h>
#include <openssl/x509_vfy.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <sstream>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "web/idle_pool.h"
#include "x509/system_bundles.h"

namespace web {
namespace {

constexpr size_t kHeadersMax = 200;
constexpr size_t kHeaderBytesMax = 8192;
constexpr base::Duration kTimeoutMax = std::chrono::hours(7 * 24);

using List = std::unique_ptr<curl_slist, decltype(&::curl_slist_free_all)>;

List ListOf(const std::vector<std::string>& lines) {
  curl_slist* list = nullptr;
  for (const std::string& line : lines) {
    list = ::curl_slist_append(list, line.c_str());
    CHECK(list != nullptr);
  }
  return {list, &::curl_slist_free_all};
}

struct Target {
  std::string url;
  std::vector<std::string> connect_to;  // the real address, if `url` has a TLS server name
  bool loopback = false;
  bool plain = false;  // http
  std::string port;
};

absl::StatusOr<Target> TargetOf(const std::string& text, const std::string& server_name) {
  const std::unique_ptr<CURLU, decltype(&::curl_url_cleanup)> url(::curl_url(),
                                                                  &::curl_url_cleanup);
  const auto part = [&](CURLUPart which, unsigned flags) {
    char* value = nullptr;
    ::curl_url_get(url.get(), which, &value, flags);
    std::string copy = value != nullptr ? value : "";
    ::curl_free(value);
    return copy;
  };
  if (::curl_url_set(url.get(), CURLUPART_URL, text.c_str(),
                     CURLU_PATH_AS_IS | CURLU_GUESS_SCHEME) != CURLUE_OK) {
    return absl::InvalidArgumentError("not a URL");
  }
  const std::string host = part(CURLUPART_HOST, 0);
  Target target{
      .url = text,
      .loopback =
          host == "localhost" || host.ends_with(".localhost") || host == "[::1]" ||
          (host.starts_with("127.") && host.find_first_not_of("0123456789.") == std::string::npos),
      .plain = part(CURLUPART_SCHEME, 0) == "http",
      .port = part(CURLUPART_PORT, CURLU_DEFAULT_PORT)};
  if (server_name.empty()) return target;

  target.connect_to = {fmt::format("::{}:{}", host, target.port)};
  if (::curl_url_set(url.get(), CURLUPART_HOST, server_name.c_str(), 0) != CURLUE_OK) {
    return absl::InvalidArgumentError("the TLS server name is not a host name");
  }
  target.url = part(CURLUPART_URL, 0);
  return target;
}

absl::Status CertificateProblem(long verify_result, std::string_view detail, const Tls& tls) {
  std::string advice = fmt::format("check the address and {}", tls.ca_setting);
  switch (verify_result) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
      advice = "renew the server's certificate, or set this machine's clock";
      break;
    case X509_V_ERR_CERT_NOT_YET_VALID:
      advice = "set this machine's clock, or wait";
      break;
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
      advice = tls.ca_file.empty() ? fmt::format("give the server's CA as {}", tls.ca_setting)
                                   : fmt::format("{} is not the server's CA", tls.ca_file);
      break;
    default:
      break;
  }
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition, "{}; {}", detail, advice);
}

// Null if there is none. libcurl itself knows only Debian's path.
const char* SystemBundle() {
  const char* named = std::getenv("SSL_CERT_FILE");
  if (named != nullptr && *named != '\0') return named;
  for (const char* path : x509::kSystemBundles) {
    if (::access(path, R_OK) == 0) return path;
  }
  return nullptr;
}

std::string EitherVariable(const char* first, const char* second) {
  for (const char* name : {first, second}) {
    const char* value = std::getenv(name);
    if (value != nullptr && *value != '\0') return value;
  }
  return "";
}

// The entries that hold for this port, as libcurl takes them: without a port or a leading `*`.
std::string NoProxyFor(std::string list, const std::string& port) {
  std::ranges::replace(list, ',', ' ');
  std::istringstream entries(list);
  std::string hosts;
  for (std::string host; entries >> host;) {
    if (host == "*") return host;
    const size_t colon = host.rfind(':');
    if (colon != std::string::npos && colon > 0 &&
        (host.find(':') == colon || host[colon - 1] == ']')) {
      if (host.substr(colon + 1) != port) continue;
      host.resize(colon);
    }
    if (host.starts_with("*.")) host.erase(0, 1);
    if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
    hosts += (hosts.empty() ? "" : ",") + host;
  }
  return hosts;
}

long TimeoutMs(base::Duration timeout) {
  // libcurl takes 0 for no limit.
  return std::max<long>(std::min(timeout, kTimeoutMax) / std::chrono::milliseconds(1), 1);
}

// One request on one handle.
class Transfer {
 public:
  Transfer(CURL* curl, const Request& request) : curl_(curl), request_(request) {}

  absl::StatusOr<Response> Run(const Target& target) {
    std::vector<std::string> lines = request_.headers;
    // Waiting for "100 Continue" costs a round trip, which pays only before a large body.
    if (request_.upload_bytes <= (uint64_t{1} << 20)) lines.emplace_back("expect:");
    const List headers = ListOf(lines);
    const List connect_to = ListOf(target.connect_to);
    char detail[CURL_ERROR_SIZE] = "";
    Set(CURLOPT_URL, target.url.c_str());
    Set(CURLOPT_CONNECT_TO, connect_to.get());
    Set(CURLOPT_HTTPHEADER, headers.get());
    Set(CURLOPT_ERRORBUFFER, detail);
    SetTransport(target);
    SetTls(request_.tls);
    SetBodies();
    RETURN_IF_ERROR(failure_);

    const CURLcode code = ::curl_easy_perform(curl_);
    RETURN_IF_ERROR(failure_);
    response_.status = Info(CURLINFO_RESPONSE_CODE);
    if (code == CURLE_OK) return std::move(response_);
    const std::string why = detail[0] != '\0' ? detail : ::curl_easy_strerror(code);
    if (code == CURLE_PEER_FAILED_VERIFICATION) {
      return CertificateProblem(Info(CURLINFO_SSL_VERIFYRESULT), why, request_.tls);
    }
    if (code == CURLE_SSL_CACERT_BADFILE) {
      return base::MakeStatus(absl::StatusCode::kFailedPrecondition, "{}; correct {}", why,
                              request_.tls.ca_setting);
    }
    return absl::UnavailableError(why);
  }

 private:
  // libcurl refuses a value only if it is longer than 8 MB.
  template <typename Value>
  void Set(CURLoption option, Value value) {
    if (const CURLcode code = ::curl_easy_setopt(curl_, option, value); code != CURLE_OK) {
      failure_.Update(absl::InvalidArgumentError(::curl_easy_strerror(code)));
    }
  }

  long Info(CURLINFO info) const {
    long value = 0;
    ::curl_easy_getinfo(curl_, info, &value);
    return value;
  }

  void SetTransport(const Target& target) {
    Set(CURLOPT_PROTOCOLS_STR, "http,https");
    Set(CURLOPT_PATH_AS_IS, 1L);
    Set(CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
    Set(CURLOPT_NOSIGNAL, 1L);
    Set(CURLOPT_CONNECTTIMEOUT_MS, TimeoutMs(request_.connect_timeout));
    Set(CURLOPT_TIMEOUT_MS, TimeoutMs(request_.timeout));
    Set(CURLOPT_LOW_SPEED_LIMIT, 1L);
    Set(CURLOPT_LOW_SPEED_TIME,
        static_cast<long>(request_.stall_timeout / std::chrono::seconds(1)));
    if (request_.proxy.has_value() || target.loopback) {
      Set(CURLOPT_PROXY, request_.proxy.value_or("").c_str());
      Set(CURLOPT_NOPROXY, "");
      return;
    }
    // libcurl ignores HTTP_PROXY, which a client could set for a CGI program. Go's tools use it.
    const std::string proxy = target.plain ? EitherVariable("http_proxy", "HTTP_PROXY") : "";
    if (!proxy.empty()) Set(CURLOPT_PROXY, proxy.c_str());
    Set(CURLOPT_NOPROXY, NoProxyFor(EitherVariable("no_proxy", "NO_PROXY"), target.port).c_str());
  }

  void SetPem(CURLoption as_file, const std::string& file, CURLoption as_blob,
              const std::string& pem) {
    if (!file.empty()) Set(as_file, file.c_str());
    curl_blob blob{
        .data = const_cast<char*>(pem.data()), .len = pem.size(), .flags = CURL_BLOB_COPY};
    if (!pem.empty()) Set(as_blob, &blob);
  }

  void SetTls(const Tls& tls) {
    Set(CURLOPT_SSLVERSION, static_cast<long>(CURL_SSLVERSION_TLSv1_2));
    Set(CURLOPT_SSL_VERIFYPEER, tls.skip_verify ? 0L : 1L);
    Set(CURLOPT_SSL_VERIFYHOST, tls.skip_verify ? 0L : 2L);
    if (tls.skip_verify || !tls.ca_file.empty() || !tls.ca_pem.empty()) {
      Set(CURLOPT_CAINFO, static_cast<const char*>(nullptr));
      Set(CURLOPT_CAPATH, static_cast<const char*>(nullptr));
    } else {
      // Null too: without a bundle at its default path, libcurl would not try the folder.
      Set(CURLOPT_CAINFO, SystemBundle());
      const char* folder = std::getenv("SSL_CERT_DIR");
      if (folder != nullptr && *folder != '\0') Set(CURLOPT_CAPATH, folder);
    }
    SetPem(CURLOPT_CAINFO, tls.ca_file, CURLOPT_CAINFO_BLOB, tls.ca_pem);
    SetPem(CURLOPT_SSLCERT, tls.cert_file, CURLOPT_SSLCERT_BLOB, tls.cert_pem);
    SetPem(CURLOPT_SSLKEY, tls.key_file, CURLOPT_SSLKEY_BLOB, tls.key_pem);
  }

  void SetBodies() {
    for (const CURLoption data : {CURLOPT_HEADERDATA, CURLOPT_WRITEDATA, CURLOPT_XFERINFODATA,
                                  CURLOPT_READDATA, CURLOPT_SEEKDATA}) {
      Set(data, this);
    }
    Set(CURLOPT_HEADERFUNCTION, &OnHeader);
    Set(CURLOPT_WRITEFUNCTION, &OnBody);
    Set(CURLOPT_XFERINFOFUNCTION, &OnProgress);
    Set(CURLOPT_NOPROGRESS, 0L);
    if (request_.method == "HEAD") return Set(CURLOPT_NOBODY, 1L);
    Set(CURLOPT_CUSTOMREQUEST, request_.method.c_str());
    if (request_.upload) {
      Set(CURLOPT_UPLOAD, 1L);
      Set(CURLOPT_INFILESIZE_LARGE, static_cast<curl_off_t>(request_.upload_bytes));
      Set(CURLOPT_READFUNCTION, &OnRead);
      Set(CURLOPT_SEEKFUNCTION, &OnSeek);
    } else if (!request_.body.empty() || request_.method == "PUT" || request_.method == "POST") {
      Set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request_.body.size()));
      Set(CURLOPT_POSTFIELDS, request_.body.empty() ? "" : request_.body.data());
    }
  }

  static size_t OnRead(char* out, size_t size, size_t count, void* user) {
    Transfer& self = *static_cast<Transfer*>(user);
    const size_t wanted = std::min<uint64_t>(size * count, self.request_.upload_bytes - self.sent_);
    if (wanted == 0) return 0;
    const absl::StatusOr<size_t> got = self.request_.upload(self.sent_, out, wanted);
    self.failure_.Update(got.status());
    if (!got.ok()) return CURL_READFUNC_ABORT;
    self.sent_ += *got;
    return *got;
  }

  // libcurl repeats what it sent on a connection that turned out to be closed.
  static int OnSeek(void* user, curl_off_t offset, int origin) {
    if (origin != SEEK_SET || offset < 0) return CURL_SEEKFUNC_FAIL;
    static_cast<Transfer*>(user)->sent_ = static_cast<uint64_t>(offset);
    return CURL_SEEKFUNC_OK;
  }

  static size_t OnHeader(char* data, size_t size, size_t count, void* user) {
    auto& headers = static_cast<Transfer*>(user)->response_.headers;
    std::string_view line(data, size * count);
    if (line.starts_with("HTTP/")) headers.clear();  // those of a "100 Continue"
    const size_t colon = line.find(':');
    if (colon < line.size() && line.size() <= kHeaderBytesMax && headers.size() < kHeadersMax) {
      std::string name(line.substr(0, colon));
      for (char& c : name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
      line = line.substr(colon + 1);
      line = line.substr(0, line.find_last_not_of(" \r\n") + 1);
      headers[name] = line.substr(std::min(line.find_first_not_of(' '), line.size()));
    }
    return size * count;
  }

  static size_t OnBody(char* data, size_t size, size_t count, void* user) {
    Transfer& self = *static_cast<Transfer*>(user);
    Response& response = self.response_;
    const std::string_view piece(data, size * count);
    response.status = self.Info(CURLINFO_RESPONSE_CODE);
    if (response.ok() && self.request_.download) {
      self.failure_.Update(self.request_.download(response, piece));
    } else if (piece.size() <= self.request_.body_bytes_max - response.body.size()) {
      response.body.append(piece);
    } else {
      self.failure_.Update(base::MakeStatus(absl::StatusCode::kInternal,
                                            "the server's response has more than {} bytes",
                                            self.request_.body_bytes_max));
    }
    return self.failure_.ok() ? piece.size() : 0;
  }

  static int OnProgress(void* user, curl_off_t, curl_off_t, curl_off_t, curl_off_t) {
    const Transfer& self = *static_cast<Transfer*>(user);
    return self.request_.cancelled && self.request_.cancelled() ? 1 : 0;
  }

  CURL* const curl_;
  const Request& request_;
  Response response_;
  uint64_t sent_ = 0;
  absl::Status failure_;  // ours, as opposed to the network's
};

struct CloseHandle {
  void operator()(CURL* curl) const { ::curl_easy_cleanup(curl); }
};
using Handle = std::unique_ptr<CURL, CloseHandle>;

IdlePool<Handle>& IdleHandles() {
  static auto& pool = *new IdlePool<Handle>();
  return pool;
}

}  // namespace

std::string_view Response::Header(std::string_view name) const {
  const auto header = headers.find(name);
  return header == headers.end() ? std::string_view() : std::string_view(header->second);
}

Client::Client() {
  static const bool ready = ::curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK;
  CHECK(ready);
}

Client::~Client() { IdleHandles().CloseAllOf(this); }

absl::StatusOr<Response> Client::Send(const Request& request) {
  ASSIGN_OR_RETURN(const Target target, TargetOf(request.url, request.tls.server_name));
  Handle handle = IdleHandles().Take(this);
  if (handle == nullptr) handle.reset(::curl_easy_init());
  CHECK(handle != nullptr);
  absl::StatusOr<Response> response = Transfer(handle.get(), request).Run(target);
  ::curl_easy_reset(handle.get());  // drops the credentials, keeps the connection
  IdleHandles().Put(this, std::move(handle), base::SystemClock().Monotonic());
  return response;
}

absl::StatusOr<bool> IsLoopbackUrl(const std::string& url) {
  ASSIGN_OR_RETURN(const Target target, TargetOf(url, ""));
  return target.loopback;
}

std::optional<base::Duration> ParseDate(std::string_view text) {
  const time_t seconds = ::curl_getdate(std::string(text).c_str(), nullptr);
  if (seconds <= 0 || seconds > base::Duration::max() / std::chrono::seconds(1))
    return std::nullopt;
  return std::chrono::seconds(seconds);
}

std::string PercentEncode(std::string_view text, bool keep_slashes) {
  std::string out;
  for (const char c : text) {
    const bool plain = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                       c == '-' || c == '.' || c == '_' || c == '~' || (c == '/' && keep_slashes);
    if (plain) {
      out.push_back(c);
    } else {
      out += fmt::format("%{:02X}", static_cast<unsigned char>(c));
    }
  }
  return out;
}

}  // namespace web
