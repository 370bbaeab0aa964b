#include "rpc/call_base.h"

#include <utility>

#include "base/check.h"
#include "base/status.h"

namespace rpc {

void Call::Finish(const absl::Status& status) { Finish(status.code(), base::Message(status)); }

void CallBase::Begin(const ServerImpl& server, const ServerMethod& method, net::Loop& loop,
                     std::shared_ptr<const net::ConnectionInfo> connection) {
  server_ = &server;
  server_method_ = &method;
  method_ = &method.info;
  loop_ = &loop;
  connection_ = std::move(connection);
  started_at_ = loop.Now();
}

bool CallBase::RunOnStart() {
  started_ = true;
  if (!server_->options.on_start) return true;
  const absl::Status status = server_->options.on_start(*this);
  if (status.ok()) return true;
  Call::Finish(status);
  return false;
}

void CallBase::StartStream() {
  if (!RunOnStart()) return;
  auto receiver = server_method_->stream(shared_from_this());
  if (done_) {
    loop_->Defer([receiver = std::move(receiver)] {});
  } else {
    receiver_ = std::move(receiver);
  }
}

void CallBase::SetTimeout(base::Duration timeout) {
  if (timeout == base::Duration::max()) return;
  deadline_ = started_at_ + timeout;
  deadline_timer_ = loop_->RunAfter(timeout, [weak = weak_from_this()] {
    if (const auto self = weak.lock())
      self->Abort(absl::DeadlineExceededError("context deadline exceeded"));
  });
}

void CallBase::DeliverMessage(std::string_view payload) {
  if (done_) return;
  ReportTrafficSoon();
  ++traffic_.messages_received;
  traffic_.payload_bytes_received += payload.size();
  if (takes_one_message()) {
    if (std::exchange(got_message_, true)) return;  // a second request means nothing
    if (!RunOnStart()) return;
  }
  request_bytes_ = payload.size();
  // Set first: the message may be admitted before admit() returns.
  held_back_ = !takes_one_message();
  if (server_->options.admit && !server_->options.admit(*this, payload)) return;
  held_back_ = false;
  RunHandler(payload);
}

void CallBase::DeliverAdmitted(std::string_view message) {
  if (done_) return;
  const bool resumes = std::exchange(held_back_, false);
  RunHandler(message);
  if (resumes && !paused_ && !done_) TransportResume();
}

void CallBase::RunHandler(std::string_view payload) {
  if (takes_one_message()) {
    if (server_->options.on_request) server_->options.on_request(*this, payload);
    return server_method_->unary(shared_from_this(), payload);
  }
  if (receiver_ != nullptr) receiver_->OnMessage(payload);
}

void CallBase::DeliverHalfClose() {
  if (done_) return;
  if (takes_one_message()) {
    if (!got_message_) Finish(absl::StatusCode::kInternal, "grpc: the request has no message");
    return;
  }
  if (receiver_ != nullptr) receiver_->OnHalfClose();
}

void CallBase::End(absl::StatusCode code) {
  done_ = true;
  loop_->Cancel(&deadline_timer_);
  loop_->Cancel(&traffic_timer_);
  on_writable_ = nullptr;
  if (on_end_) std::exchange(on_end_, nullptr)(code);
  if (started_ && server_->options.on_end) {
    server_->options.on_end(CallSummary{*method_, code, traffic_, loop_->Now() - started_at_});
  }
  if (receiver_ != nullptr) {
    // Its functions may be on the stack.
    loop_->Defer([receiver = std::move(receiver_)] {});
  }
}

void CallBase::Cancel(const absl::Status& why) {
  if (done_) return;
  StreamReceiver* receiver = receiver_.get();
  auto on_cancel = std::move(on_cancel_);
  on_cancel_ = nullptr;
  cancelled_ = std::make_unique<absl::Status>(why);
  abandoned_ = true;
  End(why.code());  // keeps the receiver until the end of the turn
  if (receiver != nullptr) receiver->OnCancel(why);
  if (on_cancel) on_cancel(why);
}

bool CallBase::CountSent(uint64_t payload_bytes) {
  if (payload_bytes > server_->options.send_bytes_max) {
    Finish(absl::StatusCode::kResourceExhausted,
           fmt::format("grpc: trying to send message larger than max ({} vs. {})", payload_bytes,
                       server_->options.send_bytes_max));
    return false;
  }
  ReportTrafficSoon();
  ++traffic_.messages_sent;
  traffic_.payload_bytes_sent += payload_bytes;
  return true;
}

void CallBase::ReportTrafficSoon() {
  if (method_->kind == MethodKind::kUnary || !server_->options.on_traffic) return;
  if (traffic_.messages_received + traffic_.messages_sent > 0) return;  // the timer runs
  traffic_timer_ = loop_->RunAfter(std::chrono::seconds(1), [this, weak = weak_from_this()] {
    if (const auto alive = weak.lock())
      server_->options.on_traffic(*method_, std::exchange(traffic_, {}));
  });
}

void CallBase::Send(Message message) {
  if (done_ || !CountSent(message.payload_bytes())) return;
  CHECK_OP(part_bytes_left_, ==, 0U);
  TransportSend(std::move(message));
}

void CallBase::StartMessage(uint64_t payload_bytes) {
  if (done_ || !CountSent(payload_bytes)) return;
  CHECK_OP(part_bytes_left_, ==, 0U);
  part_bytes_left_ = payload_bytes;
  TransportStartMessage(payload_bytes);
}

void CallBase::SendPart(std::string bytes) {
  if (done_ || bytes.empty()) return;
  CHECK_OP(bytes.size(), <=, part_bytes_left_);
  part_bytes_left_ -= bytes.size();
  TransportPart(std::move(bytes));
}

void CallBase::Respond(Message message) {
  if (done_ || !CountSent(message.payload_bytes())) return;
  TransportRespond(std::move(message));
  on_cancel_ = nullptr;
  End(absl::StatusCode::kOk);
}

void CallBase::FinishTransport(absl::StatusCode code, std::string_view text) {
  if (part_bytes_left_ == 0) return TransportFinish(code, text);
  CHECK(code != absl::StatusCode::kOk);
  TransportBreak(code);
}

void CallBase::Finish(absl::StatusCode code, std::string_view text) {
  if (done_) return;
  FinishTransport(code, text);
  on_cancel_ = nullptr;
  End(code);
}

void CallBase::Abort(const absl::Status& why) {
  if (done_) return;
  FinishTransport(why.code(), base::Message(why));
  Cancel(why);
}

void CallBase::NotifyWhenWritable(size_t low_bytes, absl::AnyInvocable<void()> fn) {
  if (done_) return;
  on_writable_ = std::move(fn);
  TransportNotify(low_bytes);
}

void CallBase::DrainedNow() {
  if (done_ || !on_writable_) return;
  auto fn = std::move(on_writable_);
  on_writable_ = nullptr;
  fn();
}

void CallBase::PauseReading(bool paused) {
  if (paused_ == paused) return;
  paused_ = paused;
  if (!paused && !done_) TransportResume();
}

void CallBase::SetCancelCallback(absl::AnyInvocable<void(const absl::Status&)> fn) {
  if (cancelled_ != nullptr) {
    loop_->Post([fn = std::move(fn), why = *cancelled_]() mutable { fn(why); });
  } else if (!done_) {
    on_cancel_ = std::move(fn);
  }
}

}  // namespace rpc
