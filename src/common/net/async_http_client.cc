#include "net/async_http_client.h"

#include <future>
#include <utility>

#include "net/http_route.h"

namespace net {
namespace {

constexpr base::Duration kRouteSweepInterval = std::chrono::seconds(1);

absl::Status ClientStopped() { return absl::CancelledError("interrupted"); }

}  // namespace

AsyncHttpClient::AsyncHttpClient(HttpClientOptions options) : options_(std::move(options)) {}

AsyncHttpClient::~AsyncHttpClient() { Stop(); }

void AsyncHttpClient::Fetch(AsyncRequest request) {
  std::unique_lock lock(mutex_);
  if (stopped_) {
    lock.unlock();
    return request.done(ClientStopped());
  }
  const base::Duration deadline = base::SystemClock().Monotonic() + request.timeout;
  loops_.at(0).Post([this, deadline, posted = std::move(request)]() mutable {
    Loop& loop = loops_.at(0);
    if (routes_.empty()) loop.RunAfter(kRouteSweepInterval, [this] { Sweep(); });
    std::unique_ptr<HttpRoute>& route = routes_[posted.url.Text()];
    if (route == nullptr) route = std::make_unique<HttpRoute>(loop, posted.url, options_);
    route->Add(std::move(posted), deadline);
  });
}

void AsyncHttpClient::Sweep() {
  for (const auto& [url, route] : routes_) route->CloseIdleConnections();
  std::erase_if(routes_, [](const auto& entry) { return entry.second->unused(); });
  if (!routes_.empty()) loops_.at(0).RunAfter(kRouteSweepInterval, [this] { Sweep(); });
}

void AsyncHttpClient::Stop() {
  {
    const std::lock_guard lock(mutex_);
    if (std::exchange(stopped_, true)) return;
  }
  // Behind every request that was accepted.
  std::promise<void> ended;
  std::future<void> has_ended = ended.get_future();
  loops_.at(0).Post([this, promise = std::move(ended)]() mutable {
    for (const auto& [url, route] : routes_) route->FailAll(ClientStopped());
    promise.set_value();
  });
  has_ended.wait();
  loops_.Stop();
  routes_.clear();
}

}  // namespace net
