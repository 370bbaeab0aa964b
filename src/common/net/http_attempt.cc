#include "net/http_attempt.h"

#include <algorithm>
#include <array>
#include <utility>

#include "base/status.h"

namespace net {

HttpAttempt::HttpAttempt(Parts parts, std::unique_ptr<ClientSocket> kept)
    : parts_(std::move(parts)), step_(Step::kWrite), kept_(true), socket_(std::move(kept)) {
  Advance();
}

HttpAttempt::HttpAttempt(Parts parts, std::vector<SocketAddress> addresses, base::Duration deadline)
    : parts_(std::move(parts)),
      step_(Step::kDial),
      kept_(false),
      addresses_(std::move(addresses)),
      deadline_(deadline) {
  DialNext(absl::UnavailableError("dial tcp: no address"));
}

HttpAttempt::~HttpAttempt() {
  Unwatch();
  if (socket_ != nullptr && !result_.has_value()) socket_->Abandon();
}

bool HttpAttempt::found_closed() const {
  return kept_ && !got_bytes_ && result_.has_value() && absl::IsUnavailable(result_->status());
}

std::unique_ptr<ClientSocket> HttpAttempt::TakeConnection() {
  const bool reusable = result_.has_value() && result_->ok() && response_.keep_alive() &&
                        !got_too_much_ && !socket_->has_buffered_input();
  return reusable ? std::move(socket_) : nullptr;
}

void HttpAttempt::OnFdReady(bool /*readable*/, bool /*writable*/, bool /*hung_up*/) {
  const bool was_connecting = connecting();
  if (step_ == Step::kDial) {
    OnDialed();
  } else {
    Advance();
  }
  Report(was_connecting);
}

void HttpAttempt::Report(bool was_connecting) {
  if (!result_.has_value() && connecting() == was_connecting) return;
  // A copy, since the call may destroy this.
  const std::function<void()> on_change = parts_.on_change;
  on_change();
}

void HttpAttempt::DialNext(absl::Status failure) {
  Unwatch();
  while (dialed_ < addresses_.size()) {
    const auto untried = static_cast<int64_t>(addresses_.size() - dialed_);
    absl::StatusOr<Fd> fd = BeginDial(addresses_[dialed_++], parts_.options.local_address);
    failure = fd.ok() ? Watch(fd->get(), Await::kWritable) : fd.status();
    if (!failure.ok()) continue;

    dialing_ = *std::move(fd);
    const base::Duration share = (deadline_ - parts_.loop.Now()) / untried;
    dial_timer_ = parts_.loop.RunAfter(std::min(share, parts_.options.connect_timeout), [this] {
      DialNext(DialError(addresses_[dialed_ - 1], "i/o timeout"));
      Report(/*was_connecting=*/true);
    });
    return;
  }
  Finish(failure);
}

void HttpAttempt::OnDialed() {
  const absl::Status dialed = FinishDial(dialing_.get(), addresses_[dialed_ - 1]);
  if (!dialed.ok()) return DialNext(dialed);
  parts_.loop.Cancel(&dial_timer_);
  socket_ = std::make_unique<ClientSocket>(std::move(dialing_));
  step_ = parts_.url.tls() ? Step::kHandshake : Step::kWrite;
  if (step_ == Step::kHandshake) {
    const absl::Status begun = socket_->BeginTls(parts_.options.tls, parts_.url.host);
    if (!begun.ok()) return Finish(begun);
  }
  Advance();
}

void HttpAttempt::Advance() {
  while (!response_.done()) {
    const absl::StatusOr<Await> await = RunStep();
    if (!await.ok()) return Finish(await.status());
    if (*await == Await::kNothing) continue;
    if (const absl::Status watched = Watch(socket_->fd(), *await); !watched.ok()) Finish(watched);
    return;
  }
  Finish(HttpAnswer{.head = response_.head(), .body = std::move(body_)});
}

absl::StatusOr<Await> HttpAttempt::RunStep() {
  if (step_ == Step::kHandshake) {
    ASSIGN_OR_RETURN(const Await await, socket_->Handshake(parts_.options.tls));
    if (await == Await::kNothing) step_ = Step::kWrite;
    return await;
  }
  if (step_ == Step::kRead) return Read();

  ASSIGN_OR_RETURN(const Transferred written, socket_->Write(parts_.request));
  parts_.request.remove_prefix(written.bytes);
  if (!parts_.request.empty()) return written.await;
  step_ = Step::kRead;
  return Await::kReadable;
}

absl::StatusOr<Await> HttpAttempt::Read() {
  std::array<char, 16 << 10> buffer;
  ASSIGN_OR_RETURN(const Transferred read, socket_->Read(buffer.data(), buffer.size()));
  if (read.await != Await::kNothing) return read.await;
  if (read.bytes == 0) {
    RETURN_IF_ERROR(response_.OnEof());
    return Await::kNothing;
  }

  got_bytes_ = true;
  ASSIGN_OR_RETURN(const size_t taken,
                   response_.Feed({buffer.data(), read.bytes},
                                  [this](std::string_view piece) { body_ += piece; }));
  if (body_.size() > parts_.body_bytes_max)
    return absl::ResourceExhaustedError("response body too large");
  got_too_much_ = taken < read.bytes;
  // Back to the loop between reads, so that an endless response holds up no other.
  return response_.done() || socket_->has_buffered_input() ? Await::kNothing : Await::kReadable;
}

absl::Status HttpAttempt::Watch(int fd, Await await) {
  const bool write = await == Await::kWritable;
  if (watched_fd_ < 0) {
    RETURN_IF_ERROR(parts_.loop.AddFd(fd, this, !write, write));
  } else if (await != watched_for_) {
    parts_.loop.UpdateFd(fd, this, !write, write);
  }
  watched_fd_ = fd;
  watched_for_ = await;
  return absl::OkStatus();
}

void HttpAttempt::Unwatch() {
  parts_.loop.Cancel(&dial_timer_);
  if (watched_fd_ >= 0) parts_.loop.RemoveFd(std::exchange(watched_fd_, -1), this);
}

void HttpAttempt::Finish(absl::StatusOr<HttpAnswer> result) {
  Unwatch();
  if (!result.ok() && socket_ != nullptr) socket_->Abandon();
  result_ = std::move(result);
}

}  // namespace net
