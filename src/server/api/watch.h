// Service etcdserverpb.Watch: streams of requests and responses over the watcher group of each
// loop. Handlers: loop threads. Semantics: reference client-api.md 3.
#pragma once

#include <atomic>
#include <memory>
#include <vector>

#include "api/context.h"
#include "rpc/server.h"

namespace api {

class WatchLoop;

class WatchService {
 public:
  // Register before the first connection; `context` outlives the service.
  WatchService(rpc::Server& server, const Context& context);
  // The loops must have stopped serving calls.
  ~WatchService();
  uint64_t streams() const;
  // Watchers that were cancelled because they needed a compacted revision.
  uint64_t compacted_watchers() const;

 private:
  std::atomic<uint64_t> watchers_{0};  // as ApiOptions::max_watchers counts them
  std::vector<std::unique_ptr<WatchLoop>> loops_;
};

}  // namespace api
