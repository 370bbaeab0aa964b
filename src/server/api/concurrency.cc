#include "api/concurrency.h"

#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "api/context.h"
#include "api/inner_calls.h"
#include "api/lock_queue.h"
#include "proto/election.pb.h"
#include "proto/kv.pb.h"
#include "proto/lock.pb.h"

namespace api {
namespace {

namespace pb = etcdserverpb;

constexpr std::string_view kElectionNotLeader = "election: not leader";
constexpr std::string_view kLeaderKeyMissing = "\"leader\" field must be provided";

// Ends `call` with the error, or with a response that has only the header of `inner`.
template <typename Response, typename Inner>
void RespondWithHeaderOf(rpc::Call& call, const absl::StatusOr<Inner>& inner) {
  if (!inner.ok()) return FailAsUnknown(call, inner.status());
  Response response;
  *response.mutable_header() = inner->header();
  call.Respond(rpc::Message(response.SerializeAsString()));
}

rpc::Message LeaderMessage(const pb::ResponseHeader& header, const mvccpb::KeyValue& kv) {
  v3electionpb::LeaderResponse response;
  *response.mutable_header() = header;
  *response.mutable_kv() = kv;
  return rpc::Message(response.SerializeAsString());
}

void HandleLock(rpc::Server& server, const rpc::CallPtr& call,
                const v3lockpb::LockRequest& request) {
  AcquireInQueue(
      server, call,
      {.name = request.name(), .lease = request.lease(), .lost_error = "mutex: session is expired"},
      [](const Ownership& own) {
        v3lockpb::LockResponse response;
        *response.mutable_header() = own.header;
        response.set_key(own.key);
        return response.SerializeAsString();
      });
}

void HandleUnlock(rpc::Server& server, const rpc::CallPtr& call,
                  const v3lockpb::UnlockRequest& request) {
  pb::DeleteRangeRequest remove;
  remove.set_key(request.key());
  InnerCalls(server, *call)
      .Delete(remove, [call](const absl::StatusOr<pb::DeleteRangeResponse>& deleted) {
        RespondWithHeaderOf<v3lockpb::UnlockResponse>(*call, deleted);
      });
}

void HandleCampaign(rpc::Server& server, const rpc::CallPtr& call,
                    const v3electionpb::CampaignRequest& request) {
  AcquireInQueue(server, call,
                 {.name = request.name(),
                  .lease = request.lease(),
                  .value = request.value(),
                  .lost_error = kElectionNotLeader},
                 [name = request.name()](const Ownership& own) {
                   v3electionpb::CampaignResponse response;
                   *response.mutable_header() = own.header;
                   v3electionpb::LeaderKey& leader = *response.mutable_leader();
                   leader.set_name(name);
                   leader.set_key(own.key);
                   leader.set_rev(own.create_revision);
                   leader.set_lease(own.lease);
                   return response.SerializeAsString();
                 });
}

void HandleProclaim(rpc::Server& server, const rpc::CallPtr& call,
                    const v3electionpb::ProclaimRequest& request) {
  if (!request.has_leader()) return call->Finish(absl::StatusCode::kUnknown, kLeaderKeyMissing);
  const InnerCalls inner(server, *call);
  inner.LeaseOrDefault(
      request.leader().lease(), [inner, call, request](const absl::StatusOr<int64_t>& lease) {
        if (!lease.ok()) return FailAsUnknown(*call, lease.status());
        pb::TxnRequest txn = IfCreatedAt(request.leader().key(), request.leader().rev());
        pb::PutRequest& put = *txn.add_success()->mutable_request_put();
        put.set_key(request.leader().key());
        put.set_value(request.value());
        put.set_lease(*lease);
        inner.Txn(txn, [call](const absl::StatusOr<pb::TxnResponse>& proclaimed) {
          if (proclaimed.ok() && !proclaimed->succeeded())
            return call->Finish(absl::StatusCode::kUnknown, kElectionNotLeader);
          RespondWithHeaderOf<v3electionpb::ProclaimResponse>(*call, proclaimed);
        });
      });
}

void HandleResign(rpc::Server& server, const rpc::CallPtr& call,
                  const v3electionpb::ResignRequest& request) {
  if (!request.has_leader()) return call->Finish(absl::StatusCode::kUnknown, kLeaderKeyMissing);
  pb::TxnRequest txn = IfCreatedAt(request.leader().key(), request.leader().rev());
  txn.add_success()->mutable_request_delete_range()->set_key(request.leader().key());
  InnerCalls(server, *call).Txn(txn, [call](const absl::StatusOr<pb::TxnResponse>& resigned) {
    RespondWithHeaderOf<v3electionpb::ResignResponse>(*call, resigned);
  });
}

void HandleLeader(rpc::Server& server, const rpc::CallPtr& call,
                  const v3electionpb::LeaderRequest& request) {
  InnerCalls(server, *call)
      .Range(OldestInQueue(request.name()), [call](const absl::StatusOr<pb::RangeResponse>& found) {
        if (!found.ok()) return FailAsUnknown(*call, found.status());
        if (found->kvs().empty())
          return call->Finish(absl::StatusCode::kUnknown, "election: no leader");
        call->Respond(LeaderMessage(found->header(), found->kvs(0)));
      });
}

// Sends the leader, each value that it proclaims, and each successor. The callback of the step in
// flight keeps it alive.
class ElectionObserver : public std::enable_shared_from_this<ElectionObserver> {
 public:
  ElectionObserver(rpc::Server& server, const rpc::CallPtr& call, std::string_view name)
      : inner_(server, *call), call_(call), oldest_(OldestInQueue(name)) {}

  void Start() {
    call_->SetCancelCallback([weak = weak_from_this()](const absl::Status&) {
      if (const auto self = weak.lock()) self->watch_.reset();
    });
    FindLeader();
  }

 private:
  static constexpr size_t kUnreadBytesMax = 64 << 10;

  void FindLeader() {
    const auto self = shared_from_this();
    watch_.reset();
    if (call_->queued_bytes() > kUnreadBytesMax)
      return call_->NotifyWhenWritable(0, [self] { self->FindLeader(); });
    inner_.Range(oldest_, [self](const absl::StatusOr<pb::RangeResponse>& found) {
      if (!found.ok()) return FailAsUnknown(*self->call_, found.status());
      if (self->call_->done()) return;
      if (!found->kvs().empty()) return self->Follow(found->header(), found->kvs(0));
      self->leader_key_.clear();
      self->WatchFrom(found->header().revision() + 1);
    });
  }

  void Follow(const pb::ResponseHeader& header, const mvccpb::KeyValue& leader) {
    leader_key_ = leader.key();
    WatchFrom(header.revision() + 1);
    Send(header, leader);
  }

  // Watches the leader's key, or the whole queue while it is empty.
  void WatchFrom(int64_t revision) {
    pb::WatchCreateRequest watcher;
    watcher.set_key(leader_key_.empty() ? oldest_.key() : leader_key_);
    if (leader_key_.empty()) watcher.set_range_end(oldest_.range_end());
    watcher.set_start_revision(revision);
    watch_ = inner_.Watch(
        {watcher}, [self = shared_from_this()](const absl::StatusOr<pb::WatchResponse>& response) {
          self->OnWatch(response);
        });
  }

  void OnWatch(const absl::StatusOr<pb::WatchResponse>& response) {
    if (!response.ok()) {
      watch_.reset();
      return FailAsUnknown(*call_, response.status());
    }
    if (response->compact_revision() != 0) return FindLeader();
    for (const mvccpb::Event& event : response->events()) {
      if (event.type() == mvccpb::Event::DELETE) return FindLeader();
      if (leader_key_.empty()) {
        pb::ResponseHeader header = response->header();
        header.set_revision(event.kv().mod_revision());
        return Follow(header, event.kv());
      }
      Send(response->header(), event.kv());
    }
  }

  // What the client has not read counts as unread by the watch, which then pauses.
  void Send(const pb::ResponseHeader& header, const mvccpb::KeyValue& leader) {
    call_->Send(LeaderMessage(header, leader));
    if (watch_ == nullptr) return;
    watch_->SetHeldBytes(call_->queued_bytes());
    call_->NotifyWhenWritable(0, [weak = weak_from_this()] {
      const auto self = weak.lock();
      if (self != nullptr && self->watch_ != nullptr) self->watch_->SetHeldBytes(0);
    });
  }

  const InnerCalls inner_;
  const rpc::CallPtr call_;
  const pb::RangeRequest oldest_;
  std::string leader_key_;  // empty while there is no leader
  std::shared_ptr<rpc::LocalCall> watch_;
};

void HandleObserve(rpc::Server& server, const rpc::CallPtr& call,
                   const v3electionpb::LeaderRequest& request) {
  std::make_shared<ElectionObserver>(server, call, request.name())->Start();
}

template <typename Request>
rpc::UnaryHandler WithParsed(rpc::Server& server,
                             void (*handler)(rpc::Server&, const rpc::CallPtr&, const Request&)) {
  return [&server, handler](const rpc::CallPtr& call, std::string_view bytes) {
    Request request;
    if (!Parse(bytes, &request)) return call->Finish(UnmarshalError());
    handler(server, call, request);
  };
}

}  // namespace

void RegisterLock(rpc::Server& server) {
  server.RegisterUnary("/v3lockpb.Lock/Lock", WithParsed(server, HandleLock));
  server.RegisterUnary("/v3lockpb.Lock/Unlock", WithParsed(server, HandleUnlock));
}

void RegisterElection(rpc::Server& server) {
  server.RegisterUnary("/v3electionpb.Election/Campaign", WithParsed(server, HandleCampaign));
  server.RegisterUnary("/v3electionpb.Election/Proclaim", WithParsed(server, HandleProclaim));
  server.RegisterUnary("/v3electionpb.Election/Leader", WithParsed(server, HandleLeader));
  server.RegisterUnary("/v3electionpb.Election/Resign", WithParsed(server, HandleResign));
  server.RegisterServerStream("/v3electionpb.Election/Observe", WithParsed(server, HandleObserve));
}

}  // namespace api
