// The resources of docs/keeper/api.md, without HTTP. Nothing here changes a cluster or a backup.
// Thread-safe; Get blocks.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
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

  // Ends the loading of catalogs early, now and from now on.
  void Stop() { stopping_ = true; }
  // Frees the catalogs that are too old to be used again.
  void DropStaleCatalogs();

 private:
  struct Loaded {
    absl::StatusOr<ops::Backups> backups;
    std::vector<ops::Message> messages;
    base::Duration began{0};  // monotonic, as is `ended`
    base::Duration ended{0};
  };
  struct Slot {
    base::Mutex mutex;  // held while the catalog is loaded
    std::shared_ptr<const Loaded> loaded ABSL_GUARDED_BY(mutex);
  };

  ops::Context ContextOf(const config::Cluster& cluster, ops::Messages& messages) const;
  // The requests of one page share a catalog.
  std::shared_ptr<const Loaded> Load(const config::Cluster& cluster);
  bool IsFresh(const std::shared_ptr<const Loaded>& loaded) const;

  const Source source_;
  std::atomic<bool> stopping_ = false;
  std::map<std::string, Slot> slots_;  // by cluster; the map itself never changes
};

}  // namespace dashboard
