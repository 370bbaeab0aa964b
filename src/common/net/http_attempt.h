// One request and its response on one connection, driven by a loop. Loop thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "net/client_socket.h"
#include "net/http1_response.h"
#include "net/http_client.h"
#include "net/loop.h"

namespace net {

class HttpAttempt final : public FdWatcher {
 public:
  // What is referred to outlives the attempt.
  struct Parts {
    Loop& loop;
    const base::Url& url;
    const HttpClientOptions& options;
    std::string_view request;  // encoded
    size_t body_bytes_max = 0;
    // Called from the loop when connecting() or result() has changed. May destroy the attempt.
    std::function<void()> on_change;
  };

  // Both may have a result at once. With `addresses` it connects to the first that works, giving
  // each an equal share of the time until `deadline`.
  HttpAttempt(Parts parts, std::unique_ptr<ClientSocket> kept);
  HttpAttempt(Parts parts, std::vector<SocketAddress> addresses, base::Duration deadline);
  ~HttpAttempt();
  HttpAttempt(const HttpAttempt&) = delete;
  HttpAttempt& operator=(const HttpAttempt&) = delete;

  bool connecting() const { return step_ < Step::kWrite && !result_.has_value(); }
  std::optional<absl::StatusOr<HttpAnswer>>& result() { return result_; }
  // Whether it failed because the other side had closed the kept connection.
  bool found_closed() const;
  // After the result: the connection, if it can carry another request.
  std::unique_ptr<ClientSocket> TakeConnection();

 private:
  enum class Step : uint8_t { kDial, kHandshake, kWrite, kRead };

  void OnFdReady(bool readable, bool writable, bool hung_up) override;
  // `failure` is that of the address before.
  void DialNext(absl::Status failure);
  void OnDialed();
  // Goes on until it has to wait, or has a result.
  void Advance();
  absl::StatusOr<Await> RunStep();
  absl::StatusOr<Await> Read();
  absl::Status Watch(int fd, Await await);
  void Unwatch();
  void Finish(absl::StatusOr<HttpAnswer> result);
  void Report(bool was_connecting);

  Parts parts_;
  Step step_;
  const bool kept_;
  std::vector<SocketAddress> addresses_;
  size_t dialed_ = 0;  // of addresses_
  base::Duration deadline_{};
  TimerId dial_timer_;
  Fd dialing_;
  std::unique_ptr<ClientSocket> socket_;
  int watched_fd_ = -1;
  Await watched_for_ = Await::kNothing;
  Http1Response response_;
  std::string body_;
  bool got_bytes_ = false;
  bool got_too_much_ = false;  // bytes beyond the response
  std::optional<absl::StatusOr<HttpAnswer>> result_;
};

}  // namespace net
