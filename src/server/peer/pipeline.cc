#include "peer/pipeline.h"

#include <utility>

#include "base/bytes.h"
#include "base/status.h"
#include "raft/codec.h"

namespace peer {
namespace {

constexpr size_t kPipelineMessagesMax = 64;
constexpr uint64_t kPipelineBytesMax = 64 << 20;
// After that its client may have given up and written something newer.
constexpr base::Duration kProposalAgeMax = std::chrono::seconds(2);
constexpr size_t kPipelineAnswerBytesMax = 4 << 10;
constexpr int kNoContent = 204;

}  // namespace

Pipeline::Pipeline(const Link& link, raft::NodeId remote, UrlPicker& urls, Activity& activity)
    : link_(link), remote_(remote), urls_(urls), activity_(activity) {}

Pipeline::~Pipeline() {
  Interrupt();
  if (thread_.joinable()) thread_.join();
}

bool Pipeline::Push(raft::Message message) {
  const uint64_t bytes = raft::EncodedBytes(message);
  {
    const std::lock_guard lock(mutex_);
    if (stopping_ || queue_.size() >= kPipelineMessagesMax || queue_bytes_ >= kPipelineBytesMax)
      return false;
    queue_bytes_ += bytes;
    queue_.push_back(
        {.message = std::move(message), .bytes = bytes, .since = base::SystemClock().Monotonic()});
    if (!thread_.joinable()) thread_ = std::thread([this] { ThreadMain(); });
  }
  wake_.notify_one();
  return true;
}

void Pipeline::Interrupt() {
  interrupt_.Set();
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
}

void Pipeline::ThreadMain() {
  while (true) {
    Queued queued;
    {
      std::unique_lock lock(mutex_);
      wake_.wait(lock, [this] { return stopping_ || !queue_.empty(); });
      if (stopping_) return;
      queued = std::move(queue_.front());
      queue_.pop_front();
      queue_bytes_ -= queued.bytes;
    }
    const absl::Status posted = Post(queued);
    if (absl::IsCancelled(posted)) return;
    if (posted.ok()) {
      activity_.On(ActiveState::Event::kPostSucceeded);
    } else {
      activity_.CountFailure(PeerMetrics::Direction::kSend);
      activity_.On(ActiveState::Event::kPostFailed, "posting a message", base::Message(posted));
      link_.host->OnUnreachable(remote_);
    }
  }
}

absl::Status Pipeline::Post(const Queued& queued) {
  const auto url = urls_.Pick();
  if (!url) return absl::UnavailableError("no usable URL");
  net::HttpRequest request{.method = "POST", .target = "/raft", .headers = link_.RequestHeaders()};
  request.headers.emplace_back("Content-Type", "application/protobuf");
  raft::EncodeMessage(queued.message, &request.body);
  absl::Status status = PostOn(*url, request, queued);
  if (status.ok()) {
    activity_.CountSent(request.body.size());
  } else {
    client_.reset();
    urls_.Unreachable(*url);
  }
  return status;
}

absl::Status Pipeline::PostOn(const base::Url& url, const net::HttpRequest& request,
                              const Queued& queued) {
  // Raft copes with any message that comes twice but a proposal, which it would append twice. On a
  // new connection there is no second attempt, and no need for one.
  const bool is_proposal = queued.message.type == raft::MessageType::kProp;
  if (is_proposal) client_.reset();
  while (true) {
    const bool kept = client_ != nullptr && client_->reusable();
    if (!kept) {
      ASSIGN_OR_RETURN(client_, net::HttpClient::Connect(url, link_.options.client, interrupt_));
    }
    if (is_proposal && base::SystemClock().Monotonic() - queued.since > kProposalAgeMax)
      return absl::DeadlineExceededError("dropped a proposal that waited too long to be sent");
    client_->set_timeout(link_.options.write_timeout);
    absl::Status status = client_->SendRequest(request);
    absl::StatusOr<net::HttpResponseHead> head;
    if (status.ok()) {
      client_->set_timeout(link_.options.read_timeout);
      head = client_->ReadHead();
      status = head.status();
    }
    if (!status.ok()) {
      // The other side closes connections that lie idle, perhaps just as one is used.
      if (kept && !client_->got_bytes() && absl::IsUnavailable(status)) {
        client_.reset();
        continue;
      }
      return status;
    }
    ASSIGN_OR_RETURN(const std::string body, client_->ReadBody(kPipelineAnswerBytesMax));
    if (head->status == kNoContent) return absl::OkStatus();
    return base::MakeStatus(absl::StatusCode::kUnavailable,
                            "peer {} responded with status {} to a message: {}",
                            base::IdToHex(remote_), head->status, body);
  }
}

}  // namespace peer
