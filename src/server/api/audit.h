// Logs who took a snapshot, deleted a range, compacted, defragmented, or changed alarms, members or
// auth: one line when the call ends, under the logger "audit". Never a value, password or token.
// Call these on the call's loop, once its caller has passed the Gate.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/context.h"
#include "base/mutex.h"
#include "member/views.h"
#include "net/http.h"
#include "rpc/call.h"
#include "rpc/server.h"

namespace api {

// Thread-safe.
class Auditor {
 public:
  // After all methods are registered.
  Auditor(const Context& context, const rpc::Server& server);

  // As rpc::ServerOptions::on_request.
  void OnRequest(rpc::Call& call, std::string_view request) {
    if (const Method* method = methods_[call.method().index]) Audit(*method, call, request);
  }

  struct Method;  // internal

 private:
  struct Compactor {
    base::Duration logged{};
    uint64_t unlogged = 0;
  };

  void Audit(const Method& method, rpc::Call& call, std::string_view request);
  // Empty if this compaction is not to be logged, else how many before it were not.
  std::optional<uint64_t> CountCompaction(const rpc::Call& call);

  const Context& context_;
  std::vector<const Method*> methods_;  // by method index; null for most
  base::Mutex mutex_;
  std::map<std::string, Compactor> compactors_ ABSL_GUARDED_BY(mutex_);  // by remote address
};

// Audits `txn` if it has a range deletion. Its handler calls this, so that it is decoded only once.
void AuditTxn(const Context& context, rpc::Call& call, const member::TxnView& txn);

// Audits a promotion that came through the peer port, which shows only who passed it on.
void AuditPeerPromotion(const net::HttpExchange& exchange, uint64_t id, const absl::Status& result);

}  // namespace api
