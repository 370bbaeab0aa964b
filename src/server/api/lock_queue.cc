#include "api/lock_queue.h"

#include <fmt/format.h>

#include <memory>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/status.h"
#include "proto/kv.pb.h"

namespace api {
namespace {

namespace pb = etcdserverpb;

// The first key of a range response, or null.
const mvccpb::KeyValue* FirstKeyOf(const pb::RangeResponse& range) {
  return range.kvs().empty() ? nullptr : &range.kvs(0);
}

// One step is in flight at a time, and its callback keeps the contender alive:
//
//   Start ─▶ Enter ─▶ (owner) Succeed
//              └────▶ Look ⇄ WaitFor
//                      └───▶ Confirm ─▶ Succeed
class QueueContender : public std::enable_shared_from_this<QueueContender> {
 public:
  QueueContender(rpc::Server& server, const rpc::CallPtr& call, QueueEntry entry,
                 absl::AnyInvocable<std::string(const Ownership&)> respond)
      : inner_(server, *call),
        call_(call),
        entry_(std::move(entry)),
        respond_(std::move(respond)) {}

  void Start() {
    // The other steps notice a cancellation when they end.
    call_->SetCancelCallback([weak = weak_from_this()](const absl::Status& why) {
      const auto self = weak.lock();
      if (self != nullptr && self->watch_ != nullptr) self->Withdraw(why);
    });
    inner_.LeaseOrDefault(entry_.lease,
                          [self = shared_from_this()](const absl::StatusOr<int64_t>& lease) {
                            if (!lease.ok()) return FailAsUnknown(*self->call_, lease.status());
                            if (!self->call_->done()) self->Enter(*lease);
                          });
  }

 private:
  void Enter(int64_t lease) {
    own_.lease = lease;
    own_.key = fmt::format("{}/{:x}", entry_.name, lease);
    pb::TxnRequest txn = IfCreatedAt(own_.key, 0);
    *txn.add_success()->mutable_request_put() = OwnPut();
    *txn.add_success()->mutable_request_range() = OldestInQueue(entry_.name);
    txn.add_failure()->mutable_request_range()->set_key(own_.key);
    *txn.add_failure()->mutable_request_range() = OldestInQueue(entry_.name);
    inner_.Txn(txn, [self = shared_from_this()](const absl::StatusOr<pb::TxnResponse>& entered) {
      if (!entered.ok()) return FailAsUnknown(*self->call_, entered.status());
      self->OnEntered(*entered);
    });
  }

  void OnEntered(const pb::TxnResponse& entered) {
    const mvccpb::KeyValue* existing = FirstKeyOf(entered.responses(0).response_range());
    const mvccpb::KeyValue* oldest = FirstKeyOf(entered.responses(1).response_range());
    own_.header = entered.header();
    own_.create_revision =
        existing != nullptr ? existing->create_revision() : entered.header().revision();
    const bool owner = oldest == nullptr || oldest->create_revision() == own_.create_revision;
    if (call_->done()) {
      // Another call with the same lease, a retry for one, may rely on the key by now.
      const bool shared = entry_.lease != 0 && (owner || existing != nullptr);
      if (!shared) Withdraw(absl::CancelledError());
      return;
    }
    if (existing != nullptr && entry_.value && existing->value() != *entry_.value)
      return ReplaceValue(owner);
    owner ? Succeed() : Look();
  }

  void ReplaceValue(bool owner) {
    pb::TxnRequest txn = IfCreatedAt(own_.key, own_.create_revision);
    *txn.add_success()->mutable_request_put() = OwnPut();
    inner_.Txn(txn, [self = shared_from_this(), owner](const absl::StatusOr<pb::TxnResponse>& put) {
      // The key is that of an earlier call, and stays.
      if (!put.ok()) return FailAsUnknown(*self->call_, put.status());
      if (!put->succeeded()) return self->Lost();
      owner ? self->Succeed() : self->Look();
    });
  }

  // Serializable reads will do: this member has applied the own key, so it knows every older one.
  void Look() {
    pb::TxnRequest txn;
    pb::RangeRequest& own = *txn.add_success()->mutable_request_range();
    own.set_key(own_.key);
    own.set_serializable(true);
    pb::RangeRequest& previous = *txn.add_success()->mutable_request_range();
    previous = OldestInQueue(entry_.name);
    previous.set_sort_order(pb::RangeRequest::DESCEND);
    previous.set_max_create_revision(own_.create_revision - 1);
    previous.set_serializable(true);
    inner_.Txn(txn, [self = shared_from_this()](const absl::StatusOr<pb::TxnResponse>& seen) {
      if (!seen.ok() || self->call_->done()) return self->Withdraw(seen.status());
      if (!self->IsOwnKey(seen->responses(0).response_range())) return self->Lost();
      const mvccpb::KeyValue* before = FirstKeyOf(seen->responses(1).response_range());
      before == nullptr ? self->Confirm() : self->WaitFor(before->key(), seen->header().revision());
    });
  }

  // Until `previous` or the own key is deleted after `revision`.
  void WaitFor(const std::string& previous, int64_t revision) {
    std::vector<pb::WatchCreateRequest> watchers(2);
    watchers[0].set_key(previous);
    watchers[1].set_key(own_.key);
    for (pb::WatchCreateRequest& watcher : watchers) {
      watcher.set_start_revision(revision + 1);
      watcher.add_filters(pb::WatchCreateRequest::NOPUT);
    }
    watch_ = inner_.Watch(
        watchers, [self = shared_from_this()](const absl::StatusOr<pb::WatchResponse>& response) {
          if (!response.ok()) return self->Withdraw(response.status());
          self->watch_.reset();
          self->Look();
        });
  }

  // A member that lags may not know yet that the lease has expired and another one owns.
  void Confirm() {
    pb::RangeRequest request;
    request.set_key(own_.key);
    inner_.Range(request,
                 [self = shared_from_this()](const absl::StatusOr<pb::RangeResponse>& own) {
                   if (!own.ok() || self->call_->done()) return self->Withdraw(own.status());
                   if (!self->IsOwnKey(*own)) return self->Lost();
                   if (!self->entry_.value)
                     self->own_.header = own->header();  // a campaign keeps the first
                   self->Succeed();
                 });
  }

  void Succeed() { call_->Respond(rpc::Message(respond_(own_))); }
  void Lost() { call_->Finish(absl::StatusCode::kUnknown, entry_.lost_error); }

  // Deletes the key, then ends the call, if it is not over yet, with `why`.
  void Withdraw(const absl::Status& why) {
    auto self = shared_from_this();
    watch_.reset();
    pb::TxnRequest txn = IfCreatedAt(own_.key, own_.create_revision);
    txn.add_success()->mutable_request_delete_range()->set_key(own_.key);
    inner_.Txn(txn, [kept = std::move(self), why](const absl::StatusOr<pb::TxnResponse>& deleted) {
      if (!deleted.ok()) {
        LOG_WARN("failed to remove a waiter's key; it stays until its lease ends",
                 {"lease", fmt::format("{:x}", kept->own_.lease)}, {"error", deleted.status()});
      }
      FailAsUnknown(*kept->call_, why);
    });
  }

  pb::PutRequest OwnPut() const {
    pb::PutRequest put;
    put.set_key(own_.key);
    put.set_value(entry_.value.value_or(""));
    put.set_lease(own_.lease);
    return put;
  }

  bool IsOwnKey(const pb::RangeResponse& range) const {
    const mvccpb::KeyValue* kv = FirstKeyOf(range);
    return kv != nullptr && kv->create_revision() == own_.create_revision;
  }

  const InnerCalls inner_;
  const rpc::CallPtr call_;
  const QueueEntry entry_;
  absl::AnyInvocable<std::string(const Ownership&)> respond_;
  Ownership own_;
  std::shared_ptr<rpc::LocalCall> watch_;  // while waiting
};

}  // namespace

void AcquireInQueue(rpc::Server& server, const rpc::CallPtr& call, QueueEntry entry,
                    absl::AnyInvocable<std::string(const Ownership&)> respond) {
  std::make_shared<QueueContender>(server, call, std::move(entry), std::move(respond))->Start();
}

pb::RangeRequest OldestInQueue(std::string_view name) {
  pb::RangeRequest request;
  request.set_key(fmt::format("{}/", name));
  request.set_range_end(fmt::format("{}0", name));  // '0' follows '/'
  request.set_sort_target(pb::RangeRequest::CREATE);
  request.set_sort_order(pb::RangeRequest::ASCEND);
  request.set_limit(1);
  return request;
}

pb::TxnRequest IfCreatedAt(const std::string& key, int64_t create_revision) {
  pb::TxnRequest txn;
  pb::Compare& compare = *txn.add_compare();
  compare.set_key(key);
  compare.set_target(pb::Compare::CREATE);
  compare.set_result(pb::Compare::EQUAL);
  compare.set_create_revision(create_revision);
  return txn;
}

}  // namespace api
