// The catalog of a cluster. It is a cache, built anew from the stores by each load: from the newest
// checkpoint and the log records after it, and for every object that these do not state, from its
// manifest. Blocking; any thread.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "catalog/inventory.h"
#include "ledger/findings.h"
#include "ledger/log.h"
#include "ledger/log_reader.h"
#include "ledger/store_id.h"
#include "stores/store.h"

namespace ledger {

struct ReadableStore {
  std::string name;  // of the configuration
  std::shared_ptr<stores::Store> store;
};

struct LoadOptions {
  std::vector<vault::VerifyingKey> trusted;
  // Trust the keys that the logs name themselves: for a host on which nothing but the store is
  // left. Each such key becomes a warning.
  bool trust_any_signer = false;
  // For each request to a store.
  base::Duration timeout = std::chrono::minutes(2);
  const std::atomic<bool>* cancelled = nullptr;  // ends the load early; outlives it
  // Whether a copy that the logs state, and that its store no longer has, counts as damaged. So
  // does an object that none of the given stores has. Such a catalog is not for a checkpoint.
  bool mark_missing = false;
  // The logs of a state directory. They fill in records that no store has intact.
  base::Files* files = nullptr;
  std::string logs_dir;
  std::vector<vault::VerifyingKey> revoked;  // never trusted
  // Also checks the redundant copies that a load does not need: each damaged one is a finding.
  bool thorough = false;
  std::string own_writer;  // of this host's state directory; empty: it has none
};

// What the stores have of one log.
struct StoredLog {
  Place place;
  std::map<std::string, LogCopy> copies;  // by store
  uint64_t floor = 0;                     // see ReadOptions
  Position end;
  std::vector<SeqRange> decisions;  // among the records after the checkpoint
  bool alone = false;               // no store lists anything else in its writer's folder
};

// What a checkpoint covers. Chunks go only once its parent covers them too, so that the loss of one
// checkpoint loses nothing.
struct Checkpoint {
  std::string name;    // empty: there is none
  std::string parent;  // the one that it was made from; empty for the first
  struct Covered {
    Position end;
    uint64_t parent_seq = 0;
  };
  std::map<std::string, Covered> logs;  // by folder
  // The folders among them whose logs are deleted and not missed, the oldest first. Their positions
  // are kept for a writer that comes back.
  std::vector<std::string> retired;
  size_t objects = 0;
};

struct Catalog {
  catalog::Inventory inventory;
  size_t logs = 0;  // that were found, whatever of them could be read
  // By store: the folders of logs of which another store has more records.
  std::map<std::string, std::set<std::string>> behind;
  // When each writer last signed anything, in whichever timeline: a keeper that lives signs the
  // head of its log every minute.
  std::map<std::string, Time> last_signed;
  std::vector<Finding> findings;
  bool untrusted_signer = false;  // some of them are about a key that is not trusted
  // Stores that could not be read, and why.
  std::vector<std::pair<std::string, absl::Status>> unreadable;
  std::vector<Finding> acknowledged;  // findings that a person accepted; not among `findings`
  std::vector<std::string> warnings;  // a line each; no damage
  std::vector<StoredLog> stored_logs;
  std::set<std::string> acknowledgements;  // for IsAcknowledged

  std::vector<vault::VerifyingKey> trusted;  // with those that trust_any_signer added
  std::string own_writer;                    // as in LoadOptions
  StoreIds store_ids;                        // of the stores that were read
  std::map<catalog::Timeline, Beginning> beginnings;
  std::vector<Decision> decisions;
  Checkpoint checkpoint;           // that the load began with
  uint64_t since_checkpoint = 0;   // records and manifests that were read after it
  std::set<std::string> unlogged;  // roll-ups that only their manifests state
  // By store: what it still has of retired logs, which are not among `stored_logs`.
  std::map<std::string, std::set<std::string>> retired_objects;
  std::set<std::string> revived;  // objects that a record prunes, and that stay for a pin
  // Other keepers' newest objects, which have reached only stores that this
  // reader lacks. They restore nothing here, but are not lost.
  std::set<std::string> undelivered;
  // The newest drills that were run with the recovery kit. No log has them, nor the inventory.
  std::vector<catalog::Object> kit_drills;

  Beginning BeginningOf(const catalog::Timeline& timeline) const {
    const auto found = beginnings.find(timeline);
    return found == beginnings.end() ? Beginning() : found->second;
  }
};

// Facts are gathered as they are read, each log once however many stores have it: a record is kept
// only while it speaks of an object that a log states which is read later. Unavailable when no
// store can be read. A cluster without any object is an empty inventory.
absl::StatusOr<Catalog> LoadCatalog(base::Clock& clock, const std::vector<ReadableStore>& stores,
                                    const std::string& cluster, const LoadOptions& options);

}  // namespace ledger
