#include "undelete/api.h"

#include <curl/curl.h>
#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <thread>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "base/status.h"
#include "text/escape.h"
#include "undelete/exec_plugin.h"

namespace undelete {
namespace {

using Steady = std::chrono::steady_clock;
using CurlHandle = std::unique_ptr<CURL, void (*)(CURL*)>;
using CurlList = std::unique_ptr<curl_slist, void (*)(curl_slist*)>;

constexpr long kConnectTimeoutSeconds = 10;
constexpr long kRequestTimeoutSeconds = 70;  // the API server gives up after 60
constexpr size_t kResponseBytesMax = size_t{64} << 20;

// Where requests go.
struct Address {
  std::string url;
  std::string connect_to;  // for CURLOPT_CONNECT_TO, where `url` has the TLS server name
  bool loopback = false;
};

absl::StatusOr<Address> AddressOf(const Kubeconfig& config) {
  const std::unique_ptr<CURLU, void (*)(CURLU*)> url(curl_url(), curl_url_cleanup);
  const auto part = [&](CURLUPart which, unsigned flags) {
    char* text = nullptr;
    curl_url_get(url.get(), which, &text, flags);
    std::string copy = text != nullptr ? text : "";
    curl_free(text);
    return copy;
  };
  if (curl_url_set(url.get(), CURLUPART_URL, config.server.c_str(), 0) != CURLUE_OK) {
    return absl::InvalidArgumentError("the kubeconfig's `server` is not a URL");
  }
  const std::string host = part(CURLUPART_HOST, 0);
  Address address{.url = config.server,
                  .loopback = host == "localhost" || host == "[::1]" ||
                              (host.starts_with("127.") &&
                               host.find_first_not_of("0123456789.") == std::string::npos)};
  if (config.tls_server_name.empty()) return address;

  address.connect_to = fmt::format("::{}:{}", host, part(CURLUPART_PORT, CURLU_DEFAULT_PORT));
  if (curl_url_set(url.get(), CURLUPART_HOST, config.tls_server_name.c_str(), 0) != CURLUE_OK) {
    return absl::InvalidArgumentError("the kubeconfig's `tls-server-name` is not a host name");
  }
  address.url = part(CURLUPART_URL, 0);
  if (address.url.ends_with('/')) address.url.pop_back();
  return address;
}

size_t AppendResponse(char* data, size_t size, size_t count, void* out) {
  auto* body = static_cast<std::string*>(out);
  if (body->size() + size * count > kResponseBytesMax) return 0;
  body->append(data, size * count);
  return size * count;
}

void SetPem(CURL* curl, CURLoption option, const std::string& pem) {
  if (pem.empty()) return;
  curl_blob blob{.data = const_cast<char*>(pem.data()), .len = pem.size(), .flags = CURL_BLOB_COPY};
  curl_easy_setopt(curl, option, &blob);
}

CurlList ListOf(const std::vector<std::string>& lines) {
  curl_slist* list = nullptr;
  for (const std::string& line : lines) list = curl_slist_append(list, line.c_str());
  return {list, curl_slist_free_all};
}

// An object, a Status, or the beginning of what a proxy sent instead.
Json BodyOf(const std::string& text) {
  constexpr size_t kQuotedBytesMax = 200;
  bool too_deep = false;
  const auto limit = [&](int depth, Json::parse_event_t, Json&) {
    too_deep = too_deep || depth > 2 * kube::kNestingMax;
    return !too_deep;
  };
  Json body = Json::parse(text, limit, /*allow_exceptions=*/false);
  if (body.is_object() && !too_deep) return body;
  // Truncated JSON may be a Secret.
  return {{"message", text.starts_with('{') ? "the response is malformed"
                                            : text::Escape(text.substr(0, kQuotedBytesMax))}};
}

class HttpApi final : public Api {
 public:
  HttpApi(Kubeconfig config, Address address, ApiOptions options)
      : config_(std::move(config)),
        address_(std::move(address)),
        options_(std::move(options)),
        credentials_(std::make_shared<Credentials>(config_.credentials)) {}

  absl::StatusOr<Response> Call(const Request& request) override {
    const Steady::time_point deadline = Steady::now() + options_.retry_for;
    base::Duration pause = std::chrono::milliseconds(100);
    bool refreshed = false;
    while (true) {
      ASSIGN_OR_RETURN(const auto credentials, CurrentCredentials());
      Attempt attempt = Send(request, *credentials);
      const int status = attempt.response.status;
      if (status == 401 && config_.exec.has_value() && !std::exchange(refreshed, true)) {
        RETURN_IF_ERROR(Refresh(*config_.exec, credentials.get()));
        continue;
      }
      if (status == 401) {
        return GiveUp(base::MakeStatus(absl::StatusCode::kUnauthenticated,
                                       "the API server at {} rejects the kubeconfig's credentials",
                                       config_.server));
      }
      const std::string trouble = TroubleOf(attempt);
      const std::optional<Steady::time_point> last_served = Record(attempt, trouble.empty());
      if (trouble.empty()) return std::move(attempt.response);

      const Steady::time_point next = Steady::now() + std::max(pause, attempt.retry_after);
      if (last_served.has_value() && Steady::now() < deadline) {
        NoteRetry(trouble);
        std::this_thread::sleep_until(std::min(next, deadline));
        pause = std::min<base::Duration>(2 * pause, std::chrono::seconds(2));
        continue;
      }
      // While other requests get through, only this one has failed.
      const bool others_served =
          last_served.has_value() && *last_served > deadline - options_.retry_for / 2;
      if (status != 0 && others_served) return std::move(attempt.response);
      return GiveUp(base::MakeStatus(absl::StatusCode::kUnavailable, "the API server at {} {}",
                                     config_.server, trouble));
    }
  }

  // Runs the plugin, unless another thread has replaced `expired` already.
  absl::Status Refresh(const ExecPlugin& plugin, const Credentials* expired) {
    const base::MutexLock lock(mutex_);
    if (!failure_.ok() || (expired != nullptr && credentials_.get() != expired)) return failure_;
    absl::StatusOr<Credentials> fresh = RunExecPlugin(plugin, config_);
    if (!fresh.ok()) return failure_ = fresh.status();
    if (fresh->key_pem.empty()) {
      fresh->certificate_pem = config_.credentials.certificate_pem;
      fresh->key_pem = config_.credentials.key_pem;
    }
    credentials_ = std::make_shared<Credentials>(*std::move(fresh));
    return absl::OkStatus();
  }

 private:
  struct Attempt {
    Response response;  // status 0: there is none
    std::string error;
    base::Duration retry_after{0};
  };

  // Why the request is worth repeating; empty if it is not.
  static std::string TroubleOf(const Attempt& attempt) {
    const int status = attempt.response.status;
    if (status == 0) return "is unreachable: " + attempt.error;
    if (status == 429) return "throttles requests (HTTP 429)";
    const bool unavailable =
        (status >= 502 && status <= 504) || (status == 500 && attempt.retry_after.count() > 0);
    return unavailable ? fmt::format("is unavailable (HTTP {})", status) : "";
  }

  absl::StatusOr<std::shared_ptr<const Credentials>> CurrentCredentials() {
    const base::MutexLock lock(mutex_);
    if (!failure_.ok()) return failure_;
    return credentials_;
  }

  absl::Status GiveUp(const absl::Status& why) {
    const base::MutexLock lock(mutex_);
    failure_.Update(why);
    return failure_;
  }

  // When a request was last served, or else when the server first responded.
  std::optional<Steady::time_point> Record(const Attempt& attempt, bool served) {
    const base::MutexLock lock(mutex_);
    if (served || (attempt.response.status != 0 && !last_served_)) last_served_ = Steady::now();
    return last_served_;
  }

  void NoteRetry(const std::string& trouble) {
    const base::MutexLock lock(mutex_);
    if (options_.on_retry && noted_.insert(trouble.substr(0, trouble.find(':'))).second) {
      options_.on_retry(fmt::format("the API server {}; retrying", trouble));
    }
  }

  // A handle keeps its connection open.
  CurlHandle TakeHandle() {
    const base::MutexLock lock(mutex_);
    if (idle_.empty()) return {curl_easy_init(), curl_easy_cleanup};
    CurlHandle handle = std::move(idle_.back());
    idle_.pop_back();
    return handle;
  }

  void SetTransport(CURL* curl, const Credentials& credentials) const {
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_PATH_AS_IS, 1L);
    curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT, kConnectTimeoutSeconds);
    curl_easy_setopt(curl, CURLOPT_TIMEOUT, kRequestTimeoutSeconds);
    if (!config_.proxy_url.empty()) {
      curl_easy_setopt(curl, CURLOPT_PROXY, config_.proxy_url.c_str());
      curl_easy_setopt(curl, CURLOPT_NOPROXY, "");
    } else if (address_.loopback) {
      curl_easy_setopt(curl, CURLOPT_NOPROXY, "*");
    }
    if (config_.skip_tls_verify) {
      curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, 0L);
      curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, 0L);
    }
    if (config_.skip_tls_verify || !config_.ca_pem.empty()) {
      curl_easy_setopt(curl, CURLOPT_CAINFO, static_cast<const char*>(nullptr));
      curl_easy_setopt(curl, CURLOPT_CAPATH, static_cast<const char*>(nullptr));
    }
    SetPem(curl, CURLOPT_CAINFO_BLOB, config_.ca_pem);
    SetPem(curl, CURLOPT_SSLCERT_BLOB, credentials.certificate_pem);
    SetPem(curl, CURLOPT_SSLKEY_BLOB, credentials.key_pem);
  }

  Attempt Send(const Request& request, const Credentials& credentials) {
    CurlHandle handle = TakeHandle();
    CURL* curl = handle.get();
    if (curl == nullptr) return {.error = "out of memory"};
    SetTransport(curl, credentials);

    std::vector<std::string> lines = config_.impersonation;
    lines.insert(lines.end(), {"Accept: application/json", "User-Agent: engram-keeper", "Expect:"});
    if (!credentials.authorization.empty())
      lines.push_back("Authorization: " + credentials.authorization);
    if (!request.content_type.empty()) {
      lines.push_back("Content-Type: " + request.content_type);
      curl_easy_setopt(curl, CURLOPT_POSTFIELDS, request.body.data());
      curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE,
                       static_cast<curl_off_t>(request.body.size()));
    }
    const CurlList headers = ListOf(lines);
    const CurlList connect_to = ListOf({address_.connect_to});
    if (!address_.connect_to.empty()) curl_easy_setopt(curl, CURLOPT_CONNECT_TO, connect_to.get());
    std::string body;
    char error[CURL_ERROR_SIZE] = "";
    curl_easy_setopt(curl, CURLOPT_URL, (address_.url + request.path).c_str());
    curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, request.method.c_str());
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers.get());
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, &AppendResponse);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, &body);
    curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, error);

    Attempt attempt;
    if (const CURLcode code = curl_easy_perform(curl); code != CURLE_OK) {
      attempt.error = error[0] != '\0' ? error : curl_easy_strerror(code);
    } else {
      long status = 0;
      curl_off_t seconds = 0;
      curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
      curl_easy_getinfo(curl, CURLINFO_RETRY_AFTER, &seconds);
      attempt.response = {.status = static_cast<int>(status), .body = BodyOf(body)};
      attempt.retry_after = std::chrono::seconds(std::clamp<curl_off_t>(seconds, 0, 3600));
    }
    curl_easy_reset(curl);
    const base::MutexLock lock(mutex_);
    idle_.push_back(std::move(handle));
    return attempt;
  }

  const Kubeconfig config_;
  const Address address_;
  const ApiOptions options_;

  base::Mutex mutex_;
  std::shared_ptr<const Credentials> credentials_ ABSL_GUARDED_BY(mutex_);
  absl::Status failure_ ABSL_GUARDED_BY(mutex_);  // once set, every call fails with it
  std::optional<Steady::time_point> last_served_ ABSL_GUARDED_BY(mutex_);
  std::set<std::string> noted_ ABSL_GUARDED_BY(mutex_);
  std::vector<CurlHandle> idle_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

absl::StatusOr<std::unique_ptr<Api>> ConnectApi(Kubeconfig config, ApiOptions options) {
  static const CURLcode initialized = curl_global_init(CURL_GLOBAL_DEFAULT);
  if (initialized != CURLE_OK) return absl::InternalError(curl_easy_strerror(initialized));
  ASSIGN_OR_RETURN(Address address, AddressOf(config));
  if (config.server.starts_with("http://") && !address.loopback) {
    return absl::InvalidArgumentError(
        "the kubeconfig's `server` uses http://, which would send Secrets in the clear: use "
        "https://");
  }
  const std::optional<ExecPlugin> plugin = config.exec;
  auto api = std::make_unique<HttpApi>(std::move(config), std::move(address), std::move(options));
  if (plugin.has_value()) RETURN_IF_ERROR(api->Refresh(*plugin, nullptr));
  return std::unique_ptr<Api>(std::move(api));
}

}  // namespace undelete
