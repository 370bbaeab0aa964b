// The queue behind locks and elections, laid out as etcd's clients lay it out, so that they can
// share one with the server: each contender has the key NAME/LEASE (in hex), attached to its lease,
// and the oldest key owns. A waiter is a watch on the key before its own; it holds no thread. Loop
// thread of the call.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/any_invocable.h"
#include "api/inner_calls.h"

namespace api {

struct QueueEntry {
  std::string name;
  int64_t lease = 0;  // 0: a new one of 60 s
  // Of a candidate; it replaces the value of a key that is in the queue already. A lock has none.
  std::optional<std::string> value;
  std::string_view lost_error;  // for when the key is deleted before it owns; a literal
};

struct Ownership {
  etcdserverpb::ResponseHeader header;
  std::string key;
  int64_t create_revision = 0;
  int64_t lease = 0;
};

// Enters the queue, and once the key is the oldest responds to `call` with the message that
// `respond` makes. If the call fails or is canceled while it waits, the key is deleted.
void AcquireInQueue(rpc::Server& server, const rpc::CallPtr& call, QueueEntry entry,
                    absl::AnyInvocable<std::string(const Ownership&)> respond);

// A request for the oldest key in the queue `name`.
etcdserverpb::RangeRequest OldestInQueue(std::string_view name);

// A transaction that succeeds if `key` was created at `create_revision`; 0 means it is absent.
etcdserverpb::TxnRequest IfCreatedAt(const std::string& key, int64_t create_revision);

}  // namespace api
