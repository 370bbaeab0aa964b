#include "dashboard/server.h"

#include <fmt/format.h>

#include <atomic>
#include <charconv>
#include <exception>
#include <map>
#include <utility>

#include "base/base64.h"
#include "base/log.h"
#include "base/sha256.h"
#include "base/status.h"
#include "base/task_queue.h"
#include "base/urls.h"
#include "dashboard/access.h"
#include "dashboard/web_files.h"
#include "net/http.h"
#include "net/loop.h"
#include "net/server.h"
#include "net/tls.h"
#include "text/escape.h"

namespace dashboard {
namespace {

constexpr size_t kWaitingRequestsMax = 256;
constexpr base::Duration kDropCatalogsEvery = std::chrono::seconds(10);
constexpr std::string_view kApiPrefix = "/api/v1/";
constexpr std::string_view kSignInPage = "sign-in.html";
constexpr std::string_view kPagePolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

// Slow reads of content must not hold up the verdict, and each can take much memory.
constexpr int kCatalogThreads = 4;
constexpr int kContentThreads = 2;
constexpr uint32_t kConnectionsMax = 128;

const WebFile* FindWebFile(std::string_view name) {
  for (const WebFile& file : WebFiles()) {
    if (file.name == name) return &file;
  }
  return nullptr;
}

std::string_view ContentTypeOf(std::string_view name) {
  if (name.ends_with(".html")) return "text/html; charset=utf-8";
  if (name.ends_with(".css")) return "text/css; charset=utf-8";
  if (name.ends_with(".svg")) return "image/svg+xml";
  return "text/javascript; charset=utf-8";
}

// The sign-in page can load no file, so its style is inline and allowed by its hash.
std::string SignInPolicy() {
  constexpr std::string_view kOpen = "<style>";
  const std::string_view page = FindWebFile(kSignInPage)->bytes;
  const size_t begin = page.find(kOpen) + kOpen.size();
  const base::Digest digest = base::Sha256(page.substr(begin, page.find("</style>") - begin));
  return fmt::format(
      "default-src 'none'; style-src 'sha256-{}'; img-src data:; base-uri 'none'; form-action "
      "'self'; frame-ancestors 'none'",
      base::EncodeBase64(base::DigestBytes(digest)));
}

RequestHead HeadOf(const net::HttpExchange& exchange) {
  RequestHead head{.method = exchange.method(),
                   .host = exchange.host(),
                   .origin = exchange.header("Origin"),
                   .fetch_site = exchange.header("Sec-Fetch-Site"),
                   .authorization = exchange.header("Authorization")};
  for (const net::Header& header : exchange.headers()) {
    if (net::EqualsIgnoringCase(header.name, "Cookie")) head.cookies.append(header.value) += ';';
  }
  return head;
}

void Send(net::HttpExchange& exchange, int status, std::string_view content_type, std::string body,
          std::string_view policy = kPagePolicy) {
  exchange.AddHeader("Content-Security-Policy", policy);
  exchange.AddHeader("X-Content-Type-Options", "nosniff");
  exchange.AddHeader("Referrer-Policy", "no-referrer");
  exchange.AddHeader("Cross-Origin-Resource-Policy", "same-origin");
  exchange.AddHeader("Cache-Control", "no-store");
  if (status == 401) exchange.AddHeader("WWW-Authenticate", "Bearer");
  if (status == 405) exchange.AddHeader("Allow", "GET, HEAD");
  exchange.Respond(status, content_type, std::move(body));
}

void SendJson(net::HttpExchange& exchange, Response response) {
  Send(exchange, response.status, "application/json", std::move(response.body));
}

absl::StatusOr<net::ListenAddress> ParseAddress(const std::string& listen) {
  const absl::StatusOr<base::Url> url = base::ParseUrl("http://" + listen);
  uint16_t port = 0;
  if (!url.ok() || !base::IsBindable(*url) ||
      std::from_chars(url->port.data(), url->port.data() + url->port.size(), port).ec !=
          std::errc()) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "cannot listen on \"{}\": use IP:PORT or localhost:PORT",
                            text::Escape(listen));
  }
  return net::ListenAddress::Tcp(url->host, port);
}

class RunningServer final : public Server, private net::HttpHandler {
 public:
  RunningServer(const Source& source, const config::Dashboard& settings, const std::string& token)
      : access_(token, settings.hosts), api_(source) {
    loops_.at(0).Post([this] { DropCatalogsLater(); });
  }

  ~RunningServer() override {
    stopping_ = true;
    api_.Stop();
    // Closing the connections cancels their requests.
    server_.Shutdown(base::Duration(0));
    catalog_workers_.Stop();
    content_workers_.Stop();
  }

  absl::Status Listen(const config::Dashboard& settings) {
    net::ListenerOptions options{.http = this, .connections_max = kConnectionsMax};
    ASSIGN_OR_RETURN(options.address, ParseAddress(settings.listen));
    options.http1.header_timeout = std::chrono::seconds(30);
    options.unfinished_connections_max = kConnectionsMax / 2;
    if (!settings.cert_file.empty()) {
      ASSIGN_OR_RETURN(options.tls, net::TlsServer::Create({.cert_file = settings.cert_file,
                                                            .key_file = settings.key_file}));
      options.plain = false;
    }
    ASSIGN_OR_RETURN(const net::Listener* listener, server_.Listen(std::move(options)));
    url_ =
        fmt::format("{}://{}/", settings.cert_file.empty() ? "http" : "https", listener->address());
    return absl::OkStatus();
  }

  std::string url() const override { return url_; }

 private:
  void OnRequest(std::shared_ptr<net::HttpExchange> exchange) override {
    const RequestHead head = HeadOf(*exchange);
    const bool of_api = exchange->path().starts_with("/api/");
    Refusal refusal = access_.Screen(head);
    if (refusal.status == 0 && of_api) refusal = access_.AuthorizeApi(head);
    if (refusal.status != 0) return SendJson(*exchange, ErrorResponse(refusal.status, refusal.why));
    if (!of_api) return ServeFile(*exchange, head);
    if (!exchange->path().starts_with(kApiPrefix)) {
      return SendJson(*exchange, ErrorResponse(404, "no such resource"));
    }
    ServeApi(std::move(exchange));
  }

  void ServeFile(net::HttpExchange& exchange, const RequestHead& head) {
    bool allowed = access_.MayLoadFiles(head);
    for (const auto& [name, value] : net::ParseQuery(exchange.query())) {
      if (name != "token") continue;
      allowed = access_.IsToken(value);
      if (!allowed) break;
      exchange.AddHeader("Set-Cookie", fmt::format("{}; HttpOnly; SameSite=Lax{}", access_.cookie(),
                                                   exchange.connection().tls ? "; Secure" : ""));
    }
    if (!allowed) {
      return Send(exchange, 401, ContentTypeOf(kSignInPage),
                  std::string(FindWebFile(kSignInPage)->bytes), sign_in_policy_);
    }

    const std::string_view path = exchange.path();
    const WebFile* file = FindWebFile(path.size() <= 1 ? "index.html" : path.substr(1));
    if (file == nullptr || file->name == kSignInPage) {
      return SendJson(exchange, ErrorResponse(404, "no such page"));
    }
    Send(exchange, 200, ContentTypeOf(file->name), std::string(file->bytes));
  }

  // The exchange stays on the loop's thread, in `waiting_`; a worker only knows its number.
  void ServeApi(std::shared_ptr<net::HttpExchange> exchange) {
    const uint64_t number = ++requests_;
    const std::string_view path = exchange->path().substr(kApiPrefix.size());
    const auto cancelled = std::make_shared<std::atomic<bool>>(false);
    base::TaskQueue& workers = JsonApi::ReadsContent(path) ? content_workers_ : catalog_workers_;
    const bool queued =
        workers.Post([this, number, cancelled, &loop = exchange->loop(),
                      resource = std::string(path), query = std::string(exchange->query())] {
          if (*cancelled || stopping_) return;
          loop.Post([this, number, response = Compute(resource, query, *cancelled)]() mutable {
            if (auto node = waiting_.extract(number)) SendJson(*node.mapped(), std::move(response));
          });
        });
    if (!queued) return SendJson(*exchange, ErrorResponse(503, "too many requests are waiting"));
    exchange->OnAbort([this, number, cancelled] {
      *cancelled = true;
      waiting_.erase(number);
    });
    waiting_.emplace(number, std::move(exchange));
  }

  void DropCatalogsLater() {
    loops_.at(0).RunAfter(kDropCatalogsEvery, [this] {
      // Only after a request, so that an unused dashboard starts no workers.
      if (requests_ > 0) catalog_workers_.Post([this] { api_.DropStaleCatalogs(); });
      DropCatalogsLater();
    });
  }

  Response Compute(const std::string& resource, const std::string& query,
                   const std::atomic<bool>& cancelled) {
    // nlohmann::json throws. A mistake in showing backups must not end the daemon that takes them.
    try {
      return api_.Get(resource, query, cancelled);
    } catch (const std::exception&) {
      // Its text may quote a value.
      LOG_ERROR("a dashboard request failed with an exception", {"resource", resource});
      return ErrorResponse(500, "internal error; the command line may still work");
    }
  }

  const Access access_;
  const std::string sign_in_policy_ = SignInPolicy();
  JsonApi api_;
  std::string url_;
  std::atomic<bool> stopping_ = false;

  // Of the loop's thread.
  uint64_t requests_ = 0;
  std::map<uint64_t, std::shared_ptr<net::HttpExchange>> waiting_;

  // The loop's timer posts to them, so they outlive it.
  base::TaskQueue catalog_workers_{kCatalogThreads, kWaitingRequestsMax};
  base::TaskQueue content_workers_{kContentThreads, kWaitingRequestsMax};
  net::LoopPool loops_{1, "dashboard"};
  net::Server server_{loops_};
};

}  // namespace

absl::StatusOr<std::unique_ptr<Server>> Server::Start(const Source& source,
                                                      const config::Dashboard& settings,
                                                      const std::string& token) {
  auto server = std::make_unique<RunningServer>(source, settings, token);
  RETURN_IF_ERROR(server->Listen(settings));
  return std::unique_ptr<Server>(std::move(server));
}

}  // namespace dashboard
