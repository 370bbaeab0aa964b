#include "api/inner_calls.h"

#include "base/status.h"

namespace api {
namespace {

namespace pb = etcdserverpb;

constexpr int64_t kSessionLeaseSeconds = 60;
constexpr std::string_view kInnerWatchPath = "/etcdserverpb.Watch/Watch";

template <typename Response>
absl::StatusOr<Response> ParseInnerResponse(std::string_view payload) {
  Response response;
  if (!response.ParseFromArray(payload.data(), static_cast<int>(payload.size())))
    return absl::InternalError("malformed response to an internal call");
  return response;
}

// Keeps its own call alive until that has finished.
template <typename Response>
class InnerUnaryClient final : public rpc::LocalClient {
 public:
  explicit InnerUnaryClient(InnerCalls::Done<Response> done) : done_(std::move(done)) {}
  void Hold(std::shared_ptr<rpc::LocalCall> call) { call_ = std::move(call); }
  void OnMessage(std::string_view payload) override {
    response_ = ParseInnerResponse<Response>(payload);
  }
  void OnFinish(const absl::Status& status) override {
    if (!status.ok()) response_ = status;
    done_(response_);
  }

 private:
  InnerCalls::Done<Response> done_;
  absl::StatusOr<Response> response_ = absl::InternalError("no response to an internal call");
  std::shared_ptr<rpc::LocalCall> call_;
};

class InnerWatchClient final : public rpc::LocalClient {
 public:
  explicit InnerWatchClient(InnerCalls::Done<pb::WatchResponse> on_response)
      : on_response_(std::move(on_response)) {}
  void OnMessage(std::string_view payload) override {
    const auto response = ParseInnerResponse<pb::WatchResponse>(payload);
    if (!response.ok() || response->compact_revision() != 0 || !response->events().empty())
      return on_response_(response);
    if (!response->canceled()) return;
    // "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    constexpr std::string_view kDescription = " desc = ";
    const std::string& reason = response->cancel_reason();
    const size_t at = reason.find(kDescription);
    on_response_(absl::UnknownError(
        at == std::string::npos ? reason : reason.substr(at + kDescription.size())));
  }
  void OnFinish(const absl::Status& status) override {
    on_response_(status.ok() ? absl::UnavailableError("etcdserver: watch canceled") : status);
  }

 private:
  InnerCalls::Done<pb::WatchResponse> on_response_;
};

}  // namespace

InnerCalls::InnerCalls(rpc::Server& server, const rpc::Call& outer)
    : server_(server), loop_(outer.loop()) {
  options_.connection = std::make_shared<net::ConnectionInfo>(outer.connection());
  // The third marks a call of the gateway, whose certificate is no identity.
  for (const char* key :
       {"token", "authorization", "grpcgateway-accept", "hasleader", "client-api-version"}) {
    if (outer.HasMetadata(key)) options_.metadata.emplace_back(key, outer.Metadata(key));
  }
}

std::shared_ptr<rpc::LocalCall> InnerCalls::Start(std::string_view path,
                                                  std::unique_ptr<rpc::LocalClient> client) const {
  rpc::LocalCallOptions options = options_;
  options.path = path;
  // Only a watch must end without a leader. A waiter that fails for that reason still has its key
  // to delete, and that call waits for the next leader.
  if (path != kInnerWatchPath)
    std::erase_if(options.metadata, [](const auto& entry) { return entry.first == "hasleader"; });
  return server_.StartLocal(loop_, std::move(options), std::move(client));
}

template <typename Response>
void InnerCalls::Unary(std::string_view path, const std::string& request,
                       Done<Response> done) const {
  auto client = std::make_unique<InnerUnaryClient<Response>>(std::move(done));
  InnerUnaryClient<Response>& started = *client;
  auto call = Start(path, std::move(client));
  call->Send(request);
  call->HalfClose();
  started.Hold(std::move(call));
}

void InnerCalls::Range(const pb::RangeRequest& request, Done<pb::RangeResponse> done) const {
  Unary<pb::RangeResponse>("/etcdserverpb.KV/Range", request.SerializeAsString(), std::move(done));
}

void InnerCalls::Delete(const pb::DeleteRangeRequest& request,
                        Done<pb::DeleteRangeResponse> done) const {
  Unary<pb::DeleteRangeResponse>("/etcdserverpb.KV/DeleteRange", request.SerializeAsString(),
                                 std::move(done));
}

void InnerCalls::Txn(const pb::TxnRequest& request, Done<pb::TxnResponse> done) const {
  Unary<pb::TxnResponse>("/etcdserverpb.KV/Txn", request.SerializeAsString(), std::move(done));
}

void InnerCalls::LeaseOrDefault(int64_t lease, Done<int64_t> done) const {
  if (lease != 0) return done(lease);
  pb::LeaseGrantRequest request;
  request.set_ttl(kSessionLeaseSeconds);
  Unary<pb::LeaseGrantResponse>(
      "/etcdserverpb.Lease/LeaseGrant", request.SerializeAsString(),
      [then = std::move(done)](const absl::StatusOr<pb::LeaseGrantResponse>& granted) mutable {
        if (!granted.ok()) return then(granted.status());
        then(granted->id());
      });
}

std::shared_ptr<rpc::LocalCall> InnerCalls::Watch(
    const std::vector<pb::WatchCreateRequest>& watchers,
    Done<pb::WatchResponse> on_response) const {
  auto call = Start(kInnerWatchPath, std::make_unique<InnerWatchClient>(std::move(on_response)));
  for (const pb::WatchCreateRequest& watcher : watchers) {
    pb::WatchRequest request;
    *request.mutable_create_request() = watcher;
    call->Send(request.SerializeAsString());
  }
  return call;
}

void FailAsUnknown(rpc::Call& call, const absl::Status& error) {
  call.Finish(absl::StatusCode::kUnknown, base::Message(error));
}

}  // namespace api
