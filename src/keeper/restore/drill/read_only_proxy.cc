#include "drill/read_only_proxy.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <future>
#include <list>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "base/urls.h"
#include "client/client.h"
#include "net/http.h"
#include "net/http_client.h"
#include "net/loop.h"
#include "net/server.h"
#include "proto/rpc.pb.h"
#include "rpc/server.h"
#include "text/hosts.h"

namespace drill {
namespace {

// A message without fields keeps all that it is parsed from, as unknown fields.
using Opaque = etcdserverpb::StatusRequest;

constexpr char kReadOnlyText[] = "the sandbox is read-only";
constexpr size_t kProxyCallsMax = 1000;
constexpr size_t kProxyBodyBytesMax = size_t{4} << 20;
constexpr size_t kProxyQueuedBytes = size_t{64} << 10;
constexpr base::Duration kProxyPoll = std::chrono::milliseconds(200);

constexpr std::string_view kReadingMethods[] = {
    "KV/Range",           "KV/RangeStream",        "KV/Txn",
    "Watch/Watch",        "Lease/LeaseTimeToLive", "Lease/LeaseLeases",
    "Cluster/MemberList", "Maintenance/Status",    "Maintenance/Alarm",
    "Maintenance/Hash",   "Maintenance/HashKV",    "Maintenance/Snapshot",
    "Auth/AuthStatus",    "Auth/Authenticate",     "Auth/UserGet",
    "Auth/UserList",      "Auth/RoleGet",          "Auth/RoleList"};
// Refused in plain words; what is in neither list is unimplemented.
constexpr std::string_view kWritingMethods[] = {
    "KV/Put",           "KV/DeleteRange",    "KV/Compact",
    "Lease/LeaseGrant", "Lease/LeaseRevoke", "Lease/LeaseKeepAlive"};
constexpr std::string_view kReadingRoutes[] = {"/v3/kv/range",
                                               "/v3/watch",
                                               "/v3/lease/timetolive",
                                               "/v3/lease/leases",
                                               "/v3/kv/lease/timetolive",
                                               "/v3/kv/lease/leases",
                                               "/v3/cluster/member/list",
                                               "/v3/maintenance/status",
                                               "/v3/maintenance/hash",
                                               "/v3/maintenance/hashkv",
                                               "/v3/maintenance/snapshot"};
constexpr std::string_view kReadingPages[] = {"/version", "/health", "/livez", "/readyz",
                                              "/metrics"};

bool TxnOnlyReads(const etcdserverpb::TxnRequest& txn) {
  const auto reads = [](const etcdserverpb::RequestOp& op) {
    return op.has_request_range() || (op.has_request_txn() && TxnOnlyReads(op.request_txn()));
  };
  return std::all_of(txn.success().begin(), txn.success().end(), reads) &&
         std::all_of(txn.failure().begin(), txn.failure().end(), reads);
}

// Of a request to one of kReadingMethods.
bool RequestOnlyReads(std::string_view method, const std::string& request) {
  if (method == "Txn") {
    etcdserverpb::TxnRequest txn;
    return txn.ParseFromString(request) && TxnOnlyReads(txn);
  }
  if (method == "Alarm") {
    etcdserverpb::AlarmRequest alarm;
    return alarm.ParseFromString(request) && alarm.action() == etcdserverpb::AlarmRequest::GET;
  }
  return true;
}

bool ExchangeOnlyReads(const net::HttpExchange& exchange) {
  if (exchange.method() == "GET") {
    return std::count(std::begin(kReadingPages), std::end(kReadingPages), exchange.path()) > 0;
  }
  return std::count(std::begin(kReadingRoutes), std::end(kReadingRoutes), exchange.path()) > 0;
}

// Brings a client's messages to the server. Loop thread.
class RequestForwarder final : public rpc::StreamReceiver {
 public:
  RequestForwarder(const rpc::CallPtr& call, std::shared_ptr<client::Stream> upstream)
      : call_(call), upstream_(std::move(upstream)) {}
  ~RequestForwarder() override {
    if (upstream_ != nullptr) upstream_->Cancel();
  }

  void OnMessage(std::string_view message) override {
    const rpc::CallPtr call = call_.lock();
    if (call == nullptr || upstream_ == nullptr) return;
    const std::string bytes(message);
    Opaque request;
    if (!RequestOnlyReads(call->method().name, bytes) || !request.ParseFromString(bytes)) {
      return call->Finish(absl::StatusCode::kPermissionDenied, kReadOnlyText);
    }
    // It fails only where the stream has ended, and the reading thread reports why.
    upstream_->Write(request).IgnoreError();
  }
  void OnHalfClose() override {
    if (upstream_ != nullptr) upstream_->WritesDone();
  }
  void OnCancel(const absl::Status&) override {}

 private:
  const std::weak_ptr<rpc::Call> call_;
  const std::shared_ptr<client::Stream> upstream_;  // null: the call was refused
};

}  // namespace

class ReadOnlyProxy::Impl final : public net::HttpHandler {
 public:
  Impl(base::Url upstream, std::unique_ptr<client::Client> client)
      : upstream_(std::move(upstream)), client_(std::move(client)) {
    for (const std::string_view method : kReadingMethods) {
      grpc_.RegisterBidiStream(fmt::format("/etcdserverpb.{}", method),
                               [this](const rpc::CallPtr& call) { return Forward(call); });
    }
    for (const std::string_view method : kWritingMethods) {
      grpc_.RegisterBidiStream(fmt::format("/etcdserverpb.{}", method),
                               [](const rpc::CallPtr& call) {
                                 call->Finish(absl::StatusCode::kPermissionDenied, kReadOnlyText);
                                 return std::make_unique<RequestForwarder>(call, nullptr);
                               });
    }
  }
  ~Impl() override {
    server_.Shutdown(base::Duration(0));
    stopping_.Set();
    // The workers belong to the loop thread, and hand their calls back to it.
    std::promise<std::list<std::future<void>>> workers;
    loops_.at(0).Post([&] { workers.set_value(std::move(workers_)); });
    workers.get_future().get().clear();
    loops_.Stop();
  }

  absl::Status Listen(const std::string& path) {
    return server_.Listen({.address = net::ListenAddress::Unix(path), .grpc = &grpc_, .http = this})
        .status();
  }

  void OnRequest(std::shared_ptr<net::HttpExchange> exchange) override {
    const auto refuse = [&](std::string_view why) {
      exchange->Respond(403, "application/json",
                        fmt::format(R"({{"code":7,"message":"{}"}})", why));
    };
    // Browsers cannot send gRPC without TLS, so that needs no such check.
    if (!text::IsOwnHost(exchange->host()) ||
        !text::IsOwnOrigin(exchange->header("Origin"), exchange->host())) {
      return refuse("the sandbox serves only localhost and IP addresses, and no other origin");
    }
    if (!ExchangeOnlyReads(*exchange)) return refuse(kReadOnlyText);
    exchange->ReadBody(kProxyBodyBytesMax, [this, exchange](absl::StatusOr<std::string> body) {
      if (!body.ok() || !HasRoom()) return exchange->Abort();
      const auto gone = std::make_shared<net::Interrupt>();
      exchange->OnAbort([gone] { gone->Set(); });
      const net::HttpRequest request{.method = std::string(exchange->method()),
                                     .target = std::string(exchange->target()),
                                     .body = *std::move(body)};
      workers_.push_back(std::async(std::launch::async, [this, exchange, request, gone] {
        const bool whole = Relay(exchange, request, *gone).ok();
        loops_.at(0).Post([exchange, whole] { whole ? exchange->End() : exchange->Abort(); });
      }));
    });
  }

 private:
  bool HasRoom() {
    workers_.remove_if([](const std::future<void>& worker) {
      return worker.wait_for(base::Duration(0)) == std::future_status::ready;
    });
    return workers_.size() < kProxyCallsMax;
  }

  // Runs `write` on the loop and waits until it has kept or dropped its promise: a slow client must
  // not make a snapshot pile up here. Worker threads.
  template <typename Write>
  void WriteAndWait(Write write) {
    std::promise<void> drained;
    const std::future<void> future = drained.get_future();
    loops_.at(0).Post([write = std::move(write), drained = std::move(drained)]() mutable {
      write([drained = std::move(drained)]() mutable { drained.set_value(); });
    });
    while (future.wait_for(kProxyPoll) != std::future_status::ready && !stopping_.is_set()) {
    }
  }

  std::unique_ptr<rpc::StreamReceiver> Forward(const rpc::CallPtr& call) {
    auto opened = HasRoom() ? client_->OpenStream(call->method().path, {.fail_fast = true})
                            : absl::ResourceExhaustedError("the sandbox has too many calls");
    if (!opened.ok()) {
      call->Finish(opened.status());
      return std::make_unique<RequestForwarder>(call, nullptr);
    }
    const std::shared_ptr<client::Stream> stream = *std::move(opened);
    // The forwarder cancels the stream when the call ends, which ends this thread.
    workers_.push_back(std::async(std::launch::async, [this, call, stream] {
      for (Opaque response; stream->Read(&response) == client::Stream::ReadResult::kMessage;) {
        WriteAndWait([call, bytes = response.SerializeAsString()](net::Task drained) {
          call->Send(rpc::Message(bytes));
          if (!call->done()) call->NotifyWhenWritable(kProxyQueuedBytes, std::move(drained));
        });
      }
      loops_.at(0).Post([call, status = stream->Finish()] { call->Finish(status); });
    }));
    return std::make_unique<RequestForwarder>(call, stream);
  }

  // Worker threads. `gone` is set when the client's connection closes, as it does at shutdown.
  absl::Status Relay(const std::shared_ptr<net::HttpExchange>& exchange,
                     const net::HttpRequest& request, const net::Interrupt& gone) {
    ASSIGN_OR_RETURN(const auto connection, net::HttpClient::Connect(upstream_, {}, gone));
    connection->set_timeout(std::chrono::hours(24));  // a watch may see nothing
    RETURN_IF_ERROR(connection->SendRequest(request));
    ASSIGN_OR_RETURN(const net::HttpResponseHead head, connection->ReadHead());
    loops_.at(0).Post([exchange, head] {
      exchange->AddHeader("Content-Type", head.header("Content-Type"));
      exchange->Start(head.status);
    });
    while (true) {
      ASSIGN_OR_RETURN(const std::string_view piece, connection->ReadSome());
      if (piece.empty()) return absl::OkStatus();
      WriteAndWait([exchange, bytes = std::string(piece)](net::Task drained) {
        exchange->Write(bytes);
        if (!exchange->aborted())
          exchange->NotifyWhenDrained(kProxyQueuedBytes, std::move(drained));
      });
    }
  }

  const base::Url upstream_;
  const std::unique_ptr<client::Client> client_;
  net::Interrupt stopping_;
  net::LoopPool loops_{1, "sandbox"};
  rpc::Server grpc_{rpc::ServerOptions()};
  net::Server server_{loops_};
  std::list<std::future<void>> workers_;  // loop thread
};

ReadOnlyProxy::ReadOnlyProxy(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
ReadOnlyProxy::~ReadOnlyProxy() = default;

absl::StatusOr<std::unique_ptr<ReadOnlyProxy>> ReadOnlyProxy::Start(const std::string& path,
                                                                    const std::string& upstream) {
  ASSIGN_OR_RETURN(base::Url url, base::ParseUrl(upstream));
  ASSIGN_OR_RETURN(auto client, client::Client::Open({.endpoints = {upstream}}));
  // Connects now: the loop thread must not wait for it.
  RETURN_IF_ERROR(client->Call(client::kStatus, {}, {.timeout = std::chrono::minutes(1)}).status());
  auto impl = std::make_unique<Impl>(std::move(url), std::move(client));
  RETURN_IF_ERROR(impl->Listen(path));
  return std::unique_ptr<ReadOnlyProxy>(new ReadOnlyProxy(std::move(impl)));
}

}  // namespace drill
