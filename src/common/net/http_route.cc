#include "net/http_route.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "net/lookup.h"

namespace net {
namespace {

// Above the 4 s between a leader's version checks, so that these need no TLS handshake. Members
// close an idle connection after 5 s.
constexpr base::Duration kIdleTimeMax = std::chrono::milliseconds(4500);
constexpr base::Duration kLookupPollInterval = std::chrono::milliseconds(5);
constexpr size_t kRequestOverheadBytes = 512;

}  // namespace

HttpRoute::HttpRoute(Loop& loop, base::Url url, const HttpClientOptions& options)
    : loop_(loop), url_(std::move(url)), options_(options) {}

void HttpRoute::Add(AsyncRequest request, base::Duration deadline) {
  std::string encoded = EncodeRequest(url_, request.request);
  const size_t bytes = encoded.size() + kRequestOverheadBytes;
  if (request_bytes_ + bytes > kRequestBytesMax)
    return request.done(absl::ResourceExhaustedError("too many requests wait for " + url_.Text()));

  request_bytes_ += bytes;
  const auto added = waiting_.insert(waiting_.end(), {.encoded = std::move(encoded),
                                                      .may_use_kept = request.idempotent,
                                                      .body_bytes_max = request.body_bytes_max,
                                                      .half_time = deadline - request.timeout / 2,
                                                      .deadline = deadline,
                                                      .done = std::move(request.done)});
  added->timer = loop_.RunAfter(deadline - base::SystemClock().Monotonic(), [this, added] {
    Complete(added, absl::DeadlineExceededError("i/o timeout"));
    Dispatch();
  });
  Dispatch();
}

void HttpRoute::FailAll(const absl::Status& status) {
  for (Requests* requests : {&running_, &waiting_}) {
    while (!requests->empty()) Complete(requests->begin(), status);
  }
}

void HttpRoute::CloseIdleConnections() {
  while (!idle_.empty() && loop_.Now() - idle_.front().since > kIdleTimeMax) idle_.pop_front();
}

void HttpRoute::Dispatch() {
  while (!waiting_.empty()) {
    // In order, every request of a long queue would start just before its deadline, and its
    // timeout would close a connection.
    const auto next =
        waiting_.front().half_time < loop_.Now() ? std::prev(waiting_.end()) : waiting_.begin();
    if (next->deadline <= loop_.Now()) {
      Complete(next, absl::DeadlineExceededError("i/o timeout"));
      continue;
    }
    const bool use_kept = next->may_use_kept && !idle_.empty();
    if (!use_kept) {
      const size_t connecting_max = std::max(kConnectingMax, running_.size() - connecting_);
      if (running_.size() >= connections_max || connecting_ >= connecting_max) return;
      if (!UpdateAddresses()) return;
      if (running_.size() + idle_.size() >= connections_max) idle_.pop_front();
    }

    running_.splice(running_.end(), waiting_, next);
    HttpAttempt::Parts parts{.loop = loop_,
                             .url = url_,
                             .options = options_,
                             .request = next->encoded,
                             .body_bytes_max = next->body_bytes_max,
                             .on_change = [this, next] {
                               Review(next);
                               Dispatch();
                             }};
    if (use_kept) {
      next->attempt =
          std::make_unique<HttpAttempt>(std::move(parts), std::move(idle_.back().socket));
      idle_.pop_back();
    } else {
      next->attempt = std::make_unique<HttpAttempt>(std::move(parts), addresses_, next->deadline);
      next->connecting = true;
      ++connecting_;
    }
    Review(next);
  }
}

void HttpRoute::Review(Requests::iterator request) {
  HttpAttempt& attempt = *request->attempt;
  if (!attempt.connecting() && std::exchange(request->connecting, false)) --connecting_;
  if (attempt.found_closed()) {
    request->may_use_kept = false;
    return EndAttempt(request);
  }

  std::optional<absl::StatusOr<HttpAnswer>>& result = attempt.result();
  if (!result.has_value()) return;
  if (std::unique_ptr<ClientSocket> socket = attempt.TakeConnection())
    idle_.push_back({.since = loop_.Now(), .socket = std::move(socket)});
  Complete(request, *std::move(result));
}

// The request is then the first that waits.
void HttpRoute::EndAttempt(Requests::iterator request) {
  if (std::exchange(request->connecting, false)) --connecting_;
  request->attempt.reset();
  waiting_.splice(waiting_.begin(), running_, request);
}

void HttpRoute::Complete(Requests::iterator request, absl::StatusOr<HttpAnswer> result) {
  if (request->attempt != nullptr) EndAttempt(request);
  loop_.Cancel(&request->timer);
  request_bytes_ -= request->encoded.size() + kRequestOverheadBytes;
  auto done = std::move(request->done);
  waiting_.erase(request);
  done(std::move(result));
}

// The old addresses serve until there are new ones.
bool HttpRoute::UpdateAddresses() {
  Addresses ips;
  bool is_looking = false;
  if (!url_.is_unix()) {
    const Lookup lookup = LookUp(url_.host);
    is_looking = !lookup.done();
    if (!is_looking) ips = lookup.result.get();
    if (!ips.ok()) {
      if (auto known = KnownAddresses(url_.host); !known.empty()) ips = std::move(known);
    }
  }
  const auto found = SocketAddresses(url_, ips);
  if (found.ok()) addresses_ = *found;
  if (!addresses_.empty()) return true;

  while (!is_looking && !waiting_.empty()) Complete(waiting_.begin(), found.status());
  if (is_looking && !std::exchange(awaits_lookup_, true)) {
    loop_.RunAfter(kLookupPollInterval, [this] {
      awaits_lookup_ = false;
      Dispatch();
    });
  }
  return false;
}

}  // namespace net
