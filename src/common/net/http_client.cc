#include "net/http_client.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "base/check.h"
#include "base/status.h"
#include "net/lookup.h"

namespace net {
namespace {

constexpr size_t kClientReadBytes = 64 << 10;

absl::Status Unavailable(const std::string& text) { return absl::UnavailableError(text); }
absl::Status Interrupted() { return absl::CancelledError("interrupted"); }

int Milliseconds(base::Duration duration) {
  const auto ms = std::chrono::ceil<std::chrono::milliseconds>(duration).count();
  return static_cast<int>(std::clamp<int64_t>(ms, 0, 1 << 30));
}

// Waits until `fd` is ready. OK, Cancelled or DeadlineExceeded.
absl::Status WaitFd(int fd, short events, base::Duration timeout, const Interrupt& interrupt) {
  const base::Clock& clock = base::SystemClock();
  const base::Duration deadline = clock.Monotonic() + timeout;
  while (true) {
    pollfd fds[2] = {{.fd = fd, .events = events, .revents = 0},
                     {.fd = interrupt.fd(), .events = POLLIN, .revents = 0}};
    const int n = ::poll(fds, 2, Milliseconds(deadline - clock.Monotonic()));
    if (n < 0 && errno != EINTR) return Unavailable("poll: " + ErrnoText(errno));
    if (fds[1].revents != 0) return Interrupted();
    if (n > 0 && fds[0].revents != 0) return absl::OkStatus();
    if (clock.Monotonic() >= deadline) return absl::DeadlineExceededError("i/o timeout");
  }
}

absl::StatusOr<std::vector<SocketAddress>> ResolveUrl(const base::Url& url, base::Duration patience,
                                                      const Interrupt& interrupt) {
  if (url.is_unix()) return SocketAddresses(url, Addresses());
  return SocketAddresses(
      url, AwaitAddresses(url.host, patience, [&interrupt] { return interrupt.is_set(); }));
}

absl::StatusOr<Fd> Dial(const SocketAddress& address, const HttpClientOptions& options,
                        const Interrupt& interrupt) {
  ASSIGN_OR_RETURN(Fd fd, BeginDial(address, options.local_address));
  const absl::Status ready = WaitFd(fd.get(), POLLOUT, options.connect_timeout, interrupt);
  if (absl::IsCancelled(ready)) return ready;
  if (!ready.ok()) return DialError(address, base::Message(ready));
  RETURN_IF_ERROR(FinishDial(fd.get(), address));
  return fd;
}

}  // namespace

Interrupt::Interrupt() : fd_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) { CHECK(fd_.get() >= 0); }

void Interrupt::Set() {
  const uint64_t one = 1;
  [[maybe_unused]] const ssize_t n =
      ::write(fd_.get(), &one, sizeof one);  // fails when set already
}

bool Interrupt::is_set() const {
  pollfd fd{.fd = fd_.get(), .events = POLLIN, .revents = 0};
  return ::poll(&fd, 1, 0) > 0;
}

bool Interrupt::WaitFor(base::Duration duration) const {
  return absl::IsCancelled(WaitFd(-1, 0, duration, *this));
}

std::string EncodeRequest(const base::Url& url, const HttpRequest& request) {
  std::string bytes =
      fmt::format("{} {} HTTP/1.1\r\nHost: {}\r\nUser-Agent: engram\r\n", request.method,
                  request.target, url.is_unix() ? "localhost" : url.host_port);
  for (const auto& [name, value] : request.headers) {
    bytes.append(name).append(": ").append(value).append("\r\n");
  }
  if (request.body_bytes || !request.body.empty() || request.method == "POST") {
    bytes +=
        fmt::format("Content-Length: {}\r\n", request.body_bytes.value_or(request.body.size()));
  }
  bytes += "\r\n";
  bytes += request.body;
  return bytes;
}

HttpClient::HttpClient(const Interrupt& interrupt, base::Url url, Fd connected)
    : interrupt_(interrupt),
      url_(std::move(url)),
      socket_(std::move(connected)),
      buffer_(kClientReadBytes) {}

absl::StatusOr<Fd> DialUrl(const base::Url& url, const HttpClientOptions& options,
                           const Interrupt& interrupt) {
  ASSIGN_OR_RETURN(const std::vector<SocketAddress> addresses,
                   ResolveUrl(url, options.connect_timeout, interrupt));
  absl::Status failure = Unavailable("dial tcp: no address");
  for (const SocketAddress& address : addresses) {
    auto fd = Dial(address, options, interrupt);
    if (fd.ok() || absl::IsCancelled(fd.status())) return fd;
    failure = fd.status();
  }
  return failure;
}

absl::StatusOr<std::unique_ptr<HttpClient>> HttpClient::Connect(const base::Url& url,
                                                                const HttpClientOptions& options,
                                                                const Interrupt& interrupt) {
  ASSIGN_OR_RETURN(Fd fd, DialUrl(url, options, interrupt));
  std::unique_ptr<HttpClient> client(new HttpClient(interrupt, url, std::move(fd)));
  client->timeout_ = options.connect_timeout;
  if (url.tls()) RETURN_IF_ERROR(client->StartTls(options.tls));
  return client;
}

absl::Status HttpClient::StartTls(const TlsClientOptions& options) {
  RETURN_IF_ERROR(socket_.BeginTls(options, url_.host));
  while (true) {
    ASSIGN_OR_RETURN(const Await await, socket_.Handshake(options));
    if (await == Await::kNothing) return absl::OkStatus();
    RETURN_IF_ERROR(Wait(await));
  }
}

absl::Status HttpClient::Fail(absl::Status status) {
  socket_.Abandon();
  return status;
}

absl::Status HttpClient::Wait(Await await) {
  const absl::Status ready =
      WaitFd(socket_.fd(), await == Await::kWritable ? POLLOUT : POLLIN, timeout_, interrupt_);
  return ready.ok() ? ready : Fail(ready);
}

absl::StatusOr<size_t> HttpClient::ReadSocket(char* out, size_t n) {
  Transferred read{.await = socket_.has_buffered_input() ? Await::kNothing : Await::kReadable};
  do {
    if (read.await != Await::kNothing) RETURN_IF_ERROR(Wait(read.await));
    ASSIGN_OR_RETURN(read, socket_.Read(out, n));
  } while (read.await != Await::kNothing);
  return read.bytes;
}

absl::Status HttpClient::WriteAll(std::string_view bytes) {
  if (socket_.failed()) return Unavailable("use of closed network connection");
  while (!bytes.empty()) {
    ASSIGN_OR_RETURN(const Transferred written, socket_.Write(bytes));
    bytes.remove_prefix(written.bytes);
    if (written.await != Await::kNothing) RETURN_IF_ERROR(Wait(written.await));
  }
  return absl::OkStatus();
}

absl::Status HttpClient::SendRequest(const HttpRequest& request) {
  response_ = {};
  got_bytes_ = false;
  body_.clear();
  return WriteAll(EncodeRequest(url_, request));
}

absl::Status HttpClient::SendBody(std::string_view bytes) { return WriteAll(bytes); }

absl::Status HttpClient::Receive() {
  if (socket_.failed() && !socket_.has_buffered_input())
    return Unavailable("use of closed network connection");
  std::string_view bytes;
  std::string left;
  if (!input_.empty()) {
    left.swap(input_);
    bytes = left;
  } else {
    ASSIGN_OR_RETURN(const size_t n, ReadSocket(buffer_.data(), buffer_.size()));
    if (n == 0) {
      const absl::Status ended = response_.OnEof();
      return ended.ok() ? ended : Fail(ended);
    }
    bytes = {buffer_.data(), n};
  }
  got_bytes_ = true;
  const auto taken = response_.Feed(bytes, [this](std::string_view piece) { body_ += piece; });
  if (!taken.ok()) return Fail(taken.status());
  input_.assign(bytes.substr(*taken));
  return absl::OkStatus();
}

absl::StatusOr<HttpResponseHead> HttpClient::ReadHead() {
  while (!response_.head_done()) RETURN_IF_ERROR(Receive());
  return response_.head();
}

absl::StatusOr<std::string_view> HttpClient::ReadSome() {
  while (body_.empty() && !response_.done()) RETURN_IF_ERROR(Receive());
  handed_out_.clear();
  handed_out_.swap(body_);
  return handed_out_;
}

absl::StatusOr<std::string> HttpClient::ReadBody(size_t bytes_max) {
  std::string all;
  while (true) {
    ASSIGN_OR_RETURN(const std::string_view piece, ReadSome());
    if (piece.empty()) return all;
    if (all.size() + piece.size() > bytes_max)
      return Fail(absl::ResourceExhaustedError("response body too large"));
    all += piece;
  }
}

absl::StatusOr<HttpAnswer> FetchOnce(const base::Url& url, const HttpRequest& request,
                                     const HttpClientOptions& options, base::Duration timeout,
                                     size_t body_bytes_max, const Interrupt& interrupt) {
  HttpClientOptions bounded = options;
  bounded.connect_timeout = std::min(options.connect_timeout, timeout);
  // The lookup gets half of the time. Connect finds its result.
  RETURN_IF_ERROR(
      ResolveUrl(url, std::min(options.connect_timeout, timeout / 2), interrupt).status());
  ASSIGN_OR_RETURN(const auto client, HttpClient::Connect(url, bounded, interrupt));
  client->set_timeout(timeout);
  RETURN_IF_ERROR(client->SendRequest(request));
  HttpAnswer answer;
  ASSIGN_OR_RETURN(answer.head, client->ReadHead());
  ASSIGN_OR_RETURN(answer.body, client->ReadBody(body_bytes_max));
  return answer;
}

}  // namespace net
