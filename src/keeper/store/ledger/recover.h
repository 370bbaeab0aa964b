// The part of a load that does not depend on the logs: objects that no record states are taken from
// their manifests. For this layer's own use; blocking, one thread.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "ledger/gatherer.h"
#include "ledger/load.h"
#include "ledger/locate.h"
#include "stores/read_ahead.h"

namespace ledger {

// The keys whose signatures count during a load.
class Trust {
 public:
  explicit Trust(const LoadOptions& options);

  // With trust_any_signer, trusts a key that an object names as its signer, unless it is revoked.
  void Consider(const std::optional<vault::VerifyingKey>& key, const std::string& store,
                const std::string& name);

  bool any_signer() const { return options_.trust_any_signer; }
  const std::vector<vault::VerifyingKey>& keys() const { return keys_; }
  const std::vector<std::string>& warnings() const { return warnings_; }  // one for each such key

 private:
  const LoadOptions& options_;
  std::vector<vault::VerifyingKey> keys_;
  std::vector<std::string> warnings_;
};

struct ListedStore {
  std::string name;
  std::unique_ptr<stores::ReadAhead> store;
  absl::Status failure;                // it cannot be read; the rest is incomplete then
  Listing listing;                     // of all but the logs
  std::vector<std::string> described;  // the objects whose manifests it lists
};

// Call it when `gatherer` has all records. It adds what they leave unknown and finishes it. Of
// `known` it reads the checkpoint and adds to the findings, warnings, beginnings and `unlogged`.
void RecoverObjects(std::vector<ListedStore>& stores, const NextDeadline& deadline, Trust& trust,
                    Gatherer& gatherer, Catalog* known);

// A store that lists an object and its manifest has a copy, whether or not a record says so.
void AdoptDescribedCopies(const ListedStore& store, InventoryBuilder& builder);

}  // namespace ledger
