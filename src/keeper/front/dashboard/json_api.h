// The resources of docs/keeper/api.md, without HTTP. Nothing here changes a cluster or a backup.
// Thread-safe; Get blocks.
#pragma once

#include <atomic>
#include <future>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "agent/verdict.h"
#include "base/mutex.h"
#include "config/config.h"
#include "ops/backups.h"
#include "ops/context.h"

namespace dashboard {

// Where the backups are. `config` outlives whatever is given this.
struct Source {
  repository::Environment env;
  const config::Config& config;
  bool trust_any_signer = false;
  std::vector<std::string> flags;  // as ops::Context::source_flags
  std::string kit;                 // as ops::Context::kit
  // False: `config` was made from a kit or a store, so its schedules are not the keeper's.
  bool configured = true;
};

struct Response {
  int status = 200;  // of HTTP
  std::string body;  // JSON
};
Response ErrorResponse(int status, std::string_view message);

class JsonApi {
 public:
  explicit JsonApi(Source source);

  // `path` is what follows /api/v1/, and `query` is not decoded. A long request may end early once
  // `cancelled` is set.
  Response Get(std::string_view path, std::string_view query, const std::atomic<bool>& cancelled);
  // Whether the resource reads the content of backups, which can take long and much memory.
  static bool ReadsContent(std::string_view path);

  // Ends the loading of catalogs early, now and from now on. The destructor waits for that.
  void Stop() { stopping_ = true; }
  // Frees the catalogs that are too old to be used again.
  void DropStaleCatalogs();

 private:
  struct Loaded {
    absl::StatusOr<ops::Backups> backups;
    std::vector<ops::Message> messages;
    base::Duration began{0};  // monotonic, as is `ended`
    base::Duration ended{0};
    agent::StoreSummary summary;  // of `backups`, if they could be read
  };
  // A catalog is loaded on a thread of its own, so that a store that hangs holds up no request.
  using Loading = std::shared_future<std::shared_ptr<const Loaded>>;
  struct Slot {
    base::Mutex mutex;
    Loading loading ABSL_GUARDED_BY(mutex);
    base::Duration began ABSL_GUARDED_BY(mutex){0};
  };

  ops::Context ContextOf(const config::Cluster& cluster, ops::Messages& messages) const;
  // The requests of one page share a catalog.
  std::shared_ptr<const Loaded> Load(const config::Cluster& cluster);
  std::shared_ptr<const Loaded> ReadCatalog(const config::Cluster& cluster) const;
  bool IsStale(const Loading& loading) const;

  const Source source_;
  std::atomic<bool> stopping_ = false;
  std::map<std::string, Slot> slots_;  // by cluster; the map itself never changes
};

}  // namespace dashboard
