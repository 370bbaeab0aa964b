#include "net/http_pool.h"

#include <algorithm>
#include <utility>

#include "base/status.h"

namespace net {
namespace {

constexpr size_t kIdleConnectionsMax = 16;
// Below the 5 s after which members close an idle connection.
constexpr base::Duration kIdleTimeMax = std::chrono::seconds(3);

}  // namespace

absl::StatusOr<HttpAnswer> HttpPool::Fetch(const base::Url& url, const HttpRequest& request,
                                           base::Duration timeout, size_t body_bytes_max) {
  for (std::unique_ptr<HttpClient> client = Take(url.Text());; client.reset()) {
    const bool kept = client != nullptr;
    if (!kept) {
      HttpClientOptions bounded = options_;
      bounded.connect_timeout = std::min(options_.connect_timeout, timeout);
      ASSIGN_OR_RETURN(client, HttpClient::Connect(url, bounded, interrupt_));
    }
    absl::StatusOr<HttpAnswer> response = net::Fetch(*client, request, timeout, body_bytes_max);
    if (kept && absl::IsUnavailable(response.status()) && !client->got_bytes()) continue;
    if (response.ok() && client->reusable()) Keep(url.Text(), std::move(client));
    return response;
  }
}

std::unique_ptr<HttpClient> HttpPool::Take(const std::string& url) {
  const base::Duration now = base::SystemClock().Monotonic();
  const std::lock_guard lock(mutex_);
  while (!idle_.empty() && now - idle_.front().since > kIdleTimeMax) idle_.pop_front();

  const auto newest = std::find_if(idle_.rbegin(), idle_.rend(),
                                   [&url](const Idle& idle) { return idle.url == url; });
  if (newest == idle_.rend()) return nullptr;
  std::unique_ptr<HttpClient> client = std::move(newest->client);
  idle_.erase(std::next(newest).base());
  return client;
}

void HttpPool::Keep(std::string url, std::unique_ptr<HttpClient> client) {
  const base::Duration now = base::SystemClock().Monotonic();
  const std::lock_guard lock(mutex_);
  if (idle_.size() == kIdleConnectionsMax) idle_.pop_front();
  idle_.push_back({.url = std::move(url), .since = now, .client = std::move(client)});
}

}  // namespace net
