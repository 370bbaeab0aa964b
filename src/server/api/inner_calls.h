// Calls to the KV, Lease and Watch services on behalf of a client's call, for services that are
// built on them. They carry the client's credentials, so they are checked like its own. Loop thread
// of the client's call; nothing here blocks.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "proto/rpc.pb.h"
#include "rpc/call.h"
#include "rpc/server.h"

namespace api {

class InnerCalls {
 public:
  template <typename Response>
  using Done = absl::AnyInvocable<void(const absl::StatusOr<Response>&)>;

  // `server` outlives all calls.
  InnerCalls(rpc::Server& server, const rpc::Call& outer);

  // Each runs to its end, even if the client leaves, so that its outcome is known.
  void Range(const etcdserverpb::RangeRequest& request,
             Done<etcdserverpb::RangeResponse> done) const;
  void Delete(const etcdserverpb::DeleteRangeRequest& request,
              Done<etcdserverpb::DeleteRangeResponse> done) const;
  void Txn(const etcdserverpb::TxnRequest& request, Done<etcdserverpb::TxnResponse> done) const;
  // Gives `lease`; for 0, a new lease of 60 s that nobody keeps alive.
  void LeaseOrDefault(int64_t lease, Done<int64_t> done) const;

  // `on_response` gets the responses with events, that of a watcher which compaction has canceled,
  // or the error that ends the watch. Dropping the result ends it too, also from inside
  // `on_response`.
  std::shared_ptr<rpc::LocalCall> Watch(
      const std::vector<etcdserverpb::WatchCreateRequest>& watchers,
      Done<etcdserverpb::WatchResponse> on_response) const;

 private:
  template <typename Response>
  void Unary(std::string_view path, const std::string& request, Done<Response> done) const;
  std::shared_ptr<rpc::LocalCall> Start(std::string_view path,
                                        std::unique_ptr<rpc::LocalClient> client) const;

  rpc::Server& server_;
  net::Loop& loop_;
  rpc::LocalCallOptions options_;  // without a path
};

// Ends `call` as etcd's Lock and Election services do: code Unknown, with the text of `error`.
void FailAsUnknown(rpc::Call& call, const absl::Status& error);

}  // namespace api
