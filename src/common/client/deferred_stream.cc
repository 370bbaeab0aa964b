// A stream to a name that is not connected yet. Opening a stream never blocks, so that its owner
// can cancel it; Read() waits for the connection instead.
#include <google/protobuf/message_lite.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "client/stream.h"

namespace client {
namespace {

constexpr std::chrono::milliseconds kCancelCheckInterval(20);

class DeferredStream final : public Stream {
 public:
  DeferredStream(std::shared_ptr<Dialer> dialer, bool fail_fast, std::string_view method,
                 std::unique_ptr<grpc::ClientContext> context)
      : dialer_(std::move(dialer)),
        fail_fast_(fail_fast),
        method_(method),
        deadline_(context->deadline()),
        context_(std::move(context)) {}

  absl::Status Write(const google::protobuf::MessageLite& message) override {
    const base::MutexLock lock(mutex_);
    if (stream_ != nullptr) return stream_->Write(message);
    if (!failure_.ok()) return failure_;
    if (half_closed_) return absl::UnavailableError("the stream has ended");
    queued_.emplace_back(message.New())->CheckTypeAndMergeFrom(message);
    return absl::OkStatus();
  }

  void WritesDone() override {
    const base::MutexLock lock(mutex_);
    half_closed_ = true;
    if (stream_ != nullptr) stream_->WritesDone();
  }

  ReadResult Read(google::protobuf::MessageLite* message, base::Duration timeout) override {
    const Deadline until = DeadlineAfter(timeout);
    for (;;) {
      const absl::StatusOr<Stream*> stream = Started();
      if (!stream.ok()) return ReadResult::kEnd;
      if (*stream != nullptr) return (*stream)->Read(message, Remaining(until));
      Connect(std::min({until, deadline_, DeadlineAfter(kCancelCheckInterval)}));
      if (std::chrono::system_clock::now() >= until) return ReadResult::kTimeout;
    }
  }

  absl::Status Finish() override {
    const absl::StatusOr<Stream*> stream = Started();
    return stream.ok() ? (*stream)->Finish() : stream.status();
  }

  void Cancel() override {
    const base::MutexLock lock(mutex_);
    if (stream_ != nullptr) return stream_->Cancel();
    failure_.Update(absl::CancelledError("CANCELLED"));
  }

 private:
  // Null while there is no connection.
  absl::StatusOr<Stream*> Started() {
    const base::MutexLock lock(mutex_);
    if (!failure_.ok()) return failure_;
    return stream_.get();
  }

  void Connect(Deadline until) {
    const absl::StatusOr<Channel> channel = dialer_->Await(until, fail_fast_);
    if (absl::IsDeadlineExceeded(channel.status()) && until < deadline_) return;
    const base::MutexLock lock(mutex_);
    failure_.Update(channel.status());
    if (!failure_.ok()) return;
    stream_ = StartStream(*channel, method_, std::move(context_));
    for (const auto& message : std::exchange(queued_, {})) {
      if (!stream_->Write(*message).ok()) break;  // it has ended, and Finish() says why
    }
    if (half_closed_) stream_->WritesDone();
  }

  const std::shared_ptr<Dialer> dialer_;
  const bool fail_fast_;
  const std::string method_;
  const Deadline deadline_;

  base::Mutex mutex_;
  std::unique_ptr<grpc::ClientContext> context_ ABSL_GUARDED_BY(mutex_);
  std::vector<std::unique_ptr<google::protobuf::MessageLite>> queued_ ABSL_GUARDED_BY(mutex_);
  bool half_closed_ ABSL_GUARDED_BY(mutex_) = false;
  // At most one of these two is ever set.
  absl::Status failure_ ABSL_GUARDED_BY(mutex_);
  std::unique_ptr<Stream> stream_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

std::unique_ptr<Stream> StartStreamWhenConnected(std::shared_ptr<Dialer> dialer, bool fail_fast,
                                                 std::string_view method,
                                                 std::unique_ptr<grpc::ClientContext> context) {
  if (const auto channel = dialer->Await(Deadline::min(), fail_fast); channel.ok()) {
    return StartStream(*channel, method, std::move(context));
  }
  return std::make_unique<DeferredStream>(std::move(dialer), fail_fast, method, std::move(context));
}

}  // namespace client
