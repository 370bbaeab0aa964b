// HTTP/1.1 requests whose callers do not wait. One loop of its own serves them all, and each URL
// has its own connections and limits, so a silent server delays no other. Thread-safe.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/urls.h"
#include "net/http_client.h"
#include "net/loop.h"

namespace net {

struct AsyncRequest {
  base::Url url;
  HttpRequest request;
  // It may arrive twice, so it can use a kept connection, which the other side may have closed.
  // Other requests get a new connection and one attempt.
  bool idempotent = false;
  base::Duration timeout{};  // for everything, from the call of Fetch
  size_t body_bytes_max = 0;
  // Called once, on the client's loop or in Fetch or Stop; must not block. Errors are HttpClient's,
  // ResourceExhausted if too much is waiting for this URL, and Cancelled after Stop.
  absl::AnyInvocable<void(absl::StatusOr<HttpAnswer>)> done;
};

class HttpRoute;

class AsyncHttpClient {
 public:
  explicit AsyncHttpClient(HttpClientOptions options);
  ~AsyncHttpClient();

  void Fetch(AsyncRequest request);
  // Ends all requests, and waits for name lookups that are running. Not from a callback.
  // Idempotent.
  void Stop();

 private:
  // Closes idle connections and forgets unused URLs.
  void Sweep();

  const HttpClientOptions options_;
  LoopPool loops_{1, "calls"};
  std::mutex mutex_;
  bool stopped_ = false;                                      // guarded by mutex_
  std::map<std::string, std::unique_ptr<HttpRoute>> routes_;  // by URL; loop thread
};

}  // namespace net
