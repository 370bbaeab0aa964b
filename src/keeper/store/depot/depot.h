// Between what is captured and the stores: a spool on local disk, from which every object goes to
// each store of its cluster at that store's pace, and whose facts go into the log. So a snapshot is
// never held open by a slow store, and a store that was down gets its copies later.
//
// An object in the spool is two files: the sealed bytes, and its facts as a line of JSON, which is
// written last and makes it count. Both go once every store has it. Killed anywhere, the next start
// goes on with what is there. A store has an object once it confirmed its size and has its
// manifest. The log follows at once, but for the records of segments, which go in batches.
//
// Thread-safe. Each store has two lanes (lane.h) with threads of their own, so that segments never
// wait behind a snapshot.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "catalog/inventory.h"
#include "ledger/log.h"
#include "stores/store.h"

namespace depot {

struct NamedStore {
  std::string name;  // of the configuration
  std::shared_ptr<stores::Store> store;
};

struct Options {
  std::string spool_dir;
  uint64_t spool_bytes_max = uint64_t{8} << 30;
  // A backlog leaves so much of the disk free. Two snapshots always have room in the spool.
  uint64_t keep_free_bytes = 0;
  // Between two attempts at a store that failed: from the first, doubled up to the second.
  base::Duration retry_min = std::chrono::milliseconds(200);
  base::Duration retry_max = std::chrono::seconds(10);
  // False: objects move only in Step(), which calls that would wait make once instead.
  bool threads = true;
};

struct StoreState {
  std::string name;
  bool up = true;
  std::string error;  // of the last attempt, when it failed
  uint64_t objects_waiting = 0;
  base::Duration behind{0};  // how long the oldest of them waits
  // It was emptied or swapped, or missed objects for good, and has got no snapshot
  // since: the newest state cannot be restored from it. It is not `up` then.
  bool lacks_snapshot = false;
  bool remote = false;  // as stores::Traits
  uint64_t segments_waiting = 0;
  base::Duration segments_behind{0};
  int64_t first_revision_waiting = 0;  // in those segments; 0: none
};

class Depot {
 public:
  // Takes up what an earlier process left in the spool. `log` outlives the depot.
  static absl::StatusOr<std::unique_ptr<Depot>> Open(base::Files& files, base::Clock& clock,
                                                     const Options& options,
                                                     std::vector<NamedStore> stores,
                                                     ledger::LogWriter& log);
  // Stops the threads; what is not stored stays in the spool.
  ~Depot();

  // Without threads: one attempt at each object that a store lacks, up to its first failure.
  void Step();

  // A path in the spool for a new object's bytes.
  std::string NewPath(const std::string& object_name) const;

  // Takes over the file at `path`, which NewPath gave and which is durable, as `object` (whose
  // stores are empty). Returns once it is durable in the spool. A full spool first drops the oldest
  // objects that at least one store has. ResourceExhausted when that makes no room: the file stays
  // the caller's.
  absl::Status Submit(catalog::Object object, const std::string& path);

  // For a snapshot that did not fit on the disk: drops all that only failing stores wait for. Short
  // of that, such objects are dropped once they take half of the space that a snapshot leaves.
  void MakeRoom();

  // Notes facts of objects in the log and ships it to the stores that are up.
  absl::Status Note(const std::vector<ledger::Fact>& facts);

  // Waits until object `name` is in at least `copies` stores (0: in all). DeadlineExceeded with
  // what each missing store says.
  absl::Status WaitStored(const std::string& name, size_t copies, base::Duration timeout);

  // Whether object `name` is still on its way to its first store. After one that cannot be
  // uploaded, no store is `up` until it has a later snapshot.
  bool AwaitsFirstCopy(const std::string& name) const;

  // Waits until every store that does not fail has all objects, for no longer than `timeout`.
  void WaitIdle(base::Duration timeout);

  // What the archive has seen; goes into the heads of the logs.
  void SetWatched(const ledger::Watched& watched);
  // Signs the heads of the log in all stores that are up.
  void SignHeads();

  // The newest snapshot of an earlier process. SignHeads looks whether the stores still have it.
  void SetNewestSnapshot(const std::string& name);
  // The same for a later one that another keeper put into all stores.
  void AdoptSnapshot(const std::string& name);
  // Whether a store that answers lacks a snapshot (StoreState), and none is on its way there.
  bool SnapshotWanted() const;
  // Not OK once a store was found to have another log under this writer's id. Nothing more reaches
  // that store until the process starts again, as a new writer.
  absl::Status Diverged() const;

  std::vector<StoreState> states() const;
  uint64_t spool_bytes() const;

 private:
  class Impl;
  explicit Depot(std::unique_ptr<Impl> impl);
  const std::unique_ptr<Impl> impl_;
};

}  // namespace depot
