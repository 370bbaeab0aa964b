// The catalog of a cluster, rebuilt from the logs alone. Blocking; any thread.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "catalog/inventory.h"
#include "ledger/log.h"
#include "stores/store.h"

namespace ledger {

struct ReadableStore {
  std::string name;  // of the configuration
  std::shared_ptr<stores::Store> store;
};

struct LoadOptions {
  std::vector<vault::VerifyingKey> trusted;
  // Believe each log the key that it names itself: for a host on which nothing but the store is
  // left. Each such key becomes a finding.
  bool trust_any_signer = false;
  // For listing a store, and for each log that is read out of one.
  base::Duration timeout = std::chrono::minutes(2);
  const std::atomic<bool>* cancelled = nullptr;  // ends the load early; outlives it
};

struct Catalog {
  catalog::Inventory inventory;
  size_t logs = 0;  // that were found, whatever of them could be read
  // By store: the folders of logs of which another store has more records.
  std::map<std::string, std::set<std::string>> behind;
  // When each writer last signed anything, in whichever timeline: a keeper that lives signs the
  // head of its log every minute.
  std::map<std::string, Time> last_signed;
  // What is wrong, a line each, with the store's name before it.
  std::vector<std::string> findings;
  // Stores that could not be read, and why.
  std::vector<std::pair<std::string, absl::Status>> unreadable;
};

// Facts are gathered as they are read, each log once however many stores have it: a record is kept
// only while it speaks of an object that a log states which is read later. Unavailable when no
// store can be read. A cluster without any log is an empty inventory.
absl::StatusOr<Catalog> LoadCatalog(base::Clock& clock, const std::vector<ReadableStore>& stores,
                                    const std::string& cluster, const LoadOptions& options);

}  // namespace ledger
