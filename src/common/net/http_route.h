// The requests of an AsyncHttpClient to one URL, and its connections there. Loop thread.
#pragma once

#include <atomic>
#include <deque>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/async_http_client.h"
#include "net/http_attempt.h"

namespace net {

class HttpRoute {
 public:
  static constexpr size_t kConnectionsMax = 128;
  // Of every route of the process. A server sets it by its limit of open files.
  static inline std::atomic<size_t> connections_max = kConnectionsMax;
  // Or as many as are connected and busy, so that their number can double with each round of
  // handshakes. A handshake costs the other side's loop a millisecond or more.
  static constexpr size_t kConnectingMax = 16;
  static constexpr size_t kRequestBytesMax = 4 << 20;  // with what each request costs here

  // The references outlive the route. It ends when it is unused(), or after FailAll and the end of
  // the loop.
  HttpRoute(Loop& loop, base::Url url, const HttpClientOptions& options);

  void Add(AsyncRequest request, base::Duration deadline);
  void FailAll(const absl::Status& status);
  // Those that the other side will soon close.
  void CloseIdleConnections();
  bool unused() const {
    return waiting_.empty() && running_.empty() && idle_.empty() && !awaits_lookup_;
  }

 private:
  struct Request {
    std::string encoded;
    bool may_use_kept = false;
    size_t body_bytes_max = 0;
    base::Duration half_time{};  // between its arrival and its deadline
    base::Duration deadline{};
    decltype(AsyncRequest::done) done;
    TimerId timer;
    std::unique_ptr<HttpAttempt> attempt;  // exactly while it is in running_
    bool connecting = false;               // counted in connecting_
  };
  using Requests = std::list<Request>;
  struct Idle {
    base::Duration since{};
    std::unique_ptr<ClientSocket> socket;
  };

  // Starts waiting requests as far as the limits allow: in order, unless they are overloaded.
  void Dispatch();
  // Takes note of what has changed in the attempt of a running request.
  void Review(Requests::iterator request);
  void EndAttempt(Requests::iterator request);
  void Complete(Requests::iterator request, absl::StatusOr<HttpAnswer> result);
  // False if there are none yet; Dispatch follows. Ends the waiting requests if the lookup failed.
  bool UpdateAddresses();

  Loop& loop_;
  const base::Url url_;
  const HttpClientOptions& options_;
  Requests waiting_;
  Requests running_;
  size_t connecting_ = 0;
  size_t request_bytes_ = 0;
  std::deque<Idle> idle_;  // the oldest first
  std::vector<SocketAddress> addresses_;
  bool awaits_lookup_ = false;  // a timer is set
};

}  // namespace net
