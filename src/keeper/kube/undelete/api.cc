#include "undelete/api.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <set>
#include <thread>
#include <utility>
#include <vector>

#include "apiserver/client.h"
#include "base/mutex.h"
#include "base/status.h"
#include "undelete/exec_plugin.h"
#include "web/client.h"

namespace undelete {
namespace {

using Steady = std::chrono::steady_clock;

constexpr base::Duration kRequestTimeout = std::chrono::seconds(70);  // the server's is 60
constexpr size_t kResponseBytesMax = size_t{64} << 20;

apiserver::Access AccessOf(const Kubeconfig& config, const Credentials& credentials) {
  apiserver::Access access{.url = config.server,
                           .authorization = credentials.authorization,
                           .tls = {.ca_pem = config.ca_pem,
                                   .cert_pem = credentials.certificate_pem,
                                   .key_pem = credentials.key_pem,
                                   .server_name = config.tls_server_name,
                                   .skip_verify = config.skip_tls_verify,
                                   .ca_setting = "the kubeconfig's certificate-authority"},
                           .headers = config.impersonation,
                           .connect_timeout = std::chrono::seconds(10),
                           .timeout = kRequestTimeout,
                           .response_bytes_max = kResponseBytesMax};
  access.headers.emplace_back("Accept: application/json");
  if (!config.proxy_url.empty()) access.proxy = config.proxy_url;
  // Go leaves the name to a SOCKS proxy, which may be the only one that knows it.
  if (config.proxy_url.starts_with("socks5://")) access.proxy->insert(6, "h");
  return access;
}

class HttpApi final : public Api {
 public:
  HttpApi(Kubeconfig config, ApiOptions options)
      : config_(std::move(config)),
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
      if (status >= 500 && request.may_be_unavailable) return std::move(attempt.response);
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

  Attempt Send(const Request& request, const Credentials& credentials) {
    const absl::StatusOr<web::Response> got =
        apiserver::Client(AccessOf(config_, credentials), http_)
            .Send({request.method, request.path, request.content_type, request.body});
    if (!got.ok()) return {.error = std::string(base::Message(got.status()))};
    const long seconds = std::strtol(std::string(got->Header("retry-after")).c_str(), nullptr, 10);
    return {.response = {.status = static_cast<int>(got->status),
                         .body = apiserver::BodyOf(*got, 2 * kube::kNestingMax)},
            .retry_after = std::chrono::seconds(std::clamp(seconds, 0L, 3600L))};
  }

  const Kubeconfig config_;
  const std::shared_ptr<web::Client> http_ = std::make_shared<web::Client>();
  const ApiOptions options_;

  base::Mutex mutex_;
  std::shared_ptr<const Credentials> credentials_ ABSL_GUARDED_BY(mutex_);
  absl::Status failure_ ABSL_GUARDED_BY(mutex_);  // once set, every call fails with it
  std::optional<Steady::time_point> last_served_ ABSL_GUARDED_BY(mutex_);
  std::set<std::string> noted_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

absl::StatusOr<std::unique_ptr<Api>> ConnectApi(Kubeconfig config, ApiOptions options) {
  const absl::StatusOr<bool> loopback = web::IsLoopbackUrl(config.server);
  if (!loopback.ok() || config.server.find("://") == std::string::npos) {
    return absl::InvalidArgumentError("the kubeconfig's `server` is not a URL");
  }
  if (config.server.starts_with("http://") && !*loopback) {
    return absl::InvalidArgumentError(
        "the kubeconfig's `server` uses http://, which would send Secrets in the clear: use "
        "https://");
  }
  const std::optional<ExecPlugin> plugin = config.exec;
  auto api = std::make_unique<HttpApi>(std::move(config), std::move(options));
  if (plugin.has_value()) RETURN_IF_ERROR(api->Refresh(*plugin, nullptr));
  return std::unique_ptr<Api>(std::move(api));
}

}  // namespace undelete
