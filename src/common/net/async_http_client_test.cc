#include "net/async_http_client.h"

#include <atomic>
#include <future>
#include <set>
#include <vector>

#include "base/log.h"
#include "base/testing.h"
#include "net/http.h"
#include "net/http_route.h"
#include "net/server.h"
#include "net/tls.h"

namespace net {
namespace {

using Pending = std::future<absl::StatusOr<HttpAnswer>>;
using base::StatusIs;

constexpr base::Duration kLongEnough = std::chrono::seconds(60);

// "/caller" gives the client's address, "/drop" closes the connection, "/drop-once" does so the
// first time, "/count" tells how often it was asked for, and "/hold" is answered by Release. Others
// echo the body.
class ScriptedServer final : public HttpHandler {
 public:
  explicit ScriptedServer(const CertificatePair& pair) {
    ListenerOptions options;
    options.address = ListenAddress::Tcp("127.0.0.1", 0);
    options.http = this;
    options.http2 = false;
    options.tls = *TlsServer::Create({.cert_file = pair.cert_file, .key_file = pair.key_file});
    port_ = (*server_.Listen(std::move(options)))->port();
  }
  ~ScriptedServer() override {
    Release();
    server_.Shutdown({});
    loops_.Stop();
  }

  void OnRequest(std::shared_ptr<HttpExchange> x) override {
    const std::string_view path = x->path();
    if (path.starts_with("/drop") && (drops++ == 0 || path == "/drop")) return x->Abort();
    if (path == "/count") return x->Respond(200, "text/plain", std::to_string(++count_));
    if (path == "/hold" && !released_) {
      held_.push_back(std::move(x));
      ++held;
    } else if (path != "/") {
      x->Respond(200, "text/plain", x->connection().remote_address);
    } else {
      x->ReadBody(64 << 20,
                  [x](absl::StatusOr<std::string> body) { x->Respond(200, "text/plain", *body); });
    }
  }

  void Release() {
    loops_.at(0).Post([this] {
      released_ = true;
      for (const auto& x : std::exchange(held_, {}))
        x->Respond(200, "text/plain", x->connection().remote_address);
    });
  }
  void WaitUntilHeld(size_t count) const {
    while (held < count) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  std::string Url(std::string_view scheme = "http", std::string_view host = "127.0.0.1") const {
    return fmt::format("{}://{}:{}", scheme, host, port_);
  }

  std::atomic<size_t> held = 0;
  std::atomic<int> drops = 0;

 private:
  LoopPool loops_{1};
  Server server_{loops_};
  uint16_t port_ = 0;
  std::vector<std::shared_ptr<HttpExchange>> held_;
  bool released_ = false;
  int count_ = 0;
};

class AsyncHttpClientTest : public testing::Test {
 protected:
  static CertificatePair NewCertificate() {
    base::SetLogLevel(base::LogLevel::kPanic);
    return *EnsureSelfSigned(
        {.directory = testing::TempDir() + "async_http_client", .hosts = {"127.0.0.1"}},
        base::SystemClock().Wall());
  }

  Pending Fetch(const std::string& url, HttpRequest request, bool idempotent = true,
                base::Duration timeout = kLongEnough) {
    std::promise<absl::StatusOr<HttpAnswer>> promise;
    Pending pending = promise.get_future();
    client_.Fetch({.url = *base::ParseUrl(url),
                   .request = std::move(request),
                   .idempotent = idempotent,
                   .timeout = timeout,
                   .body_bytes_max = 2 << 20,
                   .done = [set = std::move(promise)](absl::StatusOr<HttpAnswer> result) mutable {
                     set.set_value(std::move(result));
                   }});
    return pending;
  }
  static std::string BodyOf(Pending pending) {
    const absl::StatusOr<HttpAnswer> response = pending.get();
    EXPECT_OK(response);
    return response.ok() ? response->body : "";
  }

  const CertificatePair pair_ = NewCertificate();
  ScriptedServer server_{pair_};
  AsyncHttpClient client_{{.tls = {.trusted_ca_file = pair_.cert_file}}};
};

TEST_F(AsyncHttpClientTest, CarriesBodiesUpToTheLimit) {
  for (const std::string& url :
       {server_.Url(), server_.Url("https"), server_.Url("http", "localhost")}) {
    for (const size_t size : {0, 5, 16 << 10, 2 << 20}) {
      const std::string body(size, 'x');
      EXPECT_TRUE(BodyOf(Fetch(url, {.method = "POST", .target = "/", .body = body})) == body);
    }
    const HttpRequest large{.method = "POST", .target = "/", .body = std::string(3 << 20, 'x')};
    EXPECT_THAT(Fetch(url, large).get(),
                StatusIs(absl::StatusCode::kResourceExhausted, "response body too large"));
  }
}

TEST_F(AsyncHttpClientTest, ReportsWhyItCannotConnect) {
  const std::string closed = ScriptedServer(pair_).Url();
  EXPECT_THAT(Fetch(closed, {.target = "/"}).get(),
              StatusIs(absl::StatusCode::kUnavailable, testing::EndsWith("connection refused")));
  EXPECT_THAT(Fetch(server_.Url("https", "localhost"), {.target = "/"}).get(),
              StatusIs(absl::StatusCode::kUnavailable,
                       testing::StartsWith("tls: failed to verify certificate")));
}

TEST_F(AsyncHttpClientTest, ReusesAConnectionAndReplacesAClosedOne) {
  const std::string first = BodyOf(Fetch(server_.Url("https"), {.target = "/caller"}));
  EXPECT_NE(BodyOf(Fetch(server_.Url(), {.target = "/caller"})), first);
  EXPECT_EQ(BodyOf(Fetch(server_.Url("https"), {.target = "/caller"})), first);
  EXPECT_NE(BodyOf(Fetch(server_.Url("https"), {.target = "/drop-once"})), first);
}

TEST_F(AsyncHttpClientTest, OnlyAnIdempotentRequestIsSentAgainAndOnlyOnce) {
  BodyOf(Fetch(server_.Url(), {.target = "/caller"}));
  EXPECT_FALSE(Fetch(server_.Url(), {.target = "/drop"}, /*idempotent=*/false).get().ok());
  EXPECT_EQ(server_.drops, 1);
  EXPECT_FALSE(Fetch(server_.Url(), {.target = "/drop"}).get().ok());
  EXPECT_EQ(server_.drops, 3);
}

TEST_F(AsyncHttpClientTest, ASilentServerDelaysNoOtherAndGetsLimitedConnections) {
  ScriptedServer silent(pair_);
  std::vector<Pending> held(3 * HttpRoute::kConnectionsMax);
  for (Pending& pending : held) pending = Fetch(silent.Url(), {.target = "/hold"});
  silent.WaitUntilHeld(HttpRoute::kConnectionsMax);
  BodyOf(Fetch(server_.Url(), {.target = "/caller"}));

  silent.Release();
  std::set<std::string> callers;
  for (Pending& pending : held) callers.insert(BodyOf(std::move(pending)));
  EXPECT_EQ(callers.size(), HttpRoute::kConnectionsMax);
}

TEST_F(AsyncHttpClientTest, TheNewestGoesFirstOnceTheOldestHasUsedHalfOfItsTime) {
  HttpRoute::connections_max = 1;
  Pending held = Fetch(server_.Url(), {.target = "/hold"});
  server_.WaitUntilHeld(1);
  Pending oldest = Fetch(server_.Url(), {.target = "/count"}, true, std::chrono::seconds(1));
  std::this_thread::sleep_for(std::chrono::milliseconds(600));
  Pending newest = Fetch(server_.Url(), {.target = "/count"});
  BodyOf(Fetch(server_.Url("https"), {.target = "/caller"}));  // so the loop has both

  server_.Release();
  EXPECT_EQ(BodyOf(std::move(newest)), "1");
  held.wait();
  oldest.wait();
  HttpRoute::connections_max = HttpRoute::kConnectionsMax;
}

TEST_F(AsyncHttpClientTest, RefusesMoreBytesThanMayWaitAndGetsThemBack) {
  const HttpRequest half{.target = "/hold",
                         .body = std::string(HttpRoute::kRequestBytesMax / 2, 'x')};
  for (int round = 0; round < 2; ++round) {
    Pending first = Fetch(server_.Url(), half, /*idempotent=*/true, std::chrono::seconds(1));
    EXPECT_THAT(Fetch(server_.Url(), half).get(), StatusIs(absl::StatusCode::kResourceExhausted));
    EXPECT_THAT(first.get(), StatusIs(absl::StatusCode::kDeadlineExceeded, "i/o timeout"));
  }
}

TEST_F(AsyncHttpClientTest, TheTimeoutCoversTheWaitForAConnectionAndStopEndsTheRest) {
  std::vector<Pending> held(HttpRoute::kConnectionsMax + 1);
  for (Pending& pending : held) pending = Fetch(server_.Url(), {.target = "/hold"});
  server_.WaitUntilHeld(HttpRoute::kConnectionsMax);
  EXPECT_THAT(
      Fetch(server_.Url(), {.target = "/caller"}, true, std::chrono::milliseconds(20)).get(),
      StatusIs(absl::StatusCode::kDeadlineExceeded));

  client_.Stop();
  held.push_back(Fetch(server_.Url(), {.target = "/caller"}));
  for (Pending& pending : held) EXPECT_THAT(pending.get(), StatusIs(absl::StatusCode::kCancelled));
}

}  // namespace
}  // namespace net
