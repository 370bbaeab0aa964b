// What keepers record of their set-up in a cluster's stores: the retention that they ask for, and
// the other stores that they write to. Format: docs/keeper/formats.md. Blocking; any thread.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "config/kit.h"
#include "ledger/signed.h"
#include "repository/repository.h"

namespace repository {

// Both write only what a store lacks. Each store is tried; the error is that of the first that
// failed.
absl::Status RecordRetention(const Repository& backups);
absl::Status RecordStores(const Repository& backups);

// A line for people if this keeper writes to a store that `store move` has left; else empty.
std::string MissedMove(const Repository& backups);

// The window while a keeper runs that records none: a hundred years.
inline constexpr base::Duration kUnknownWindow = std::chrono::hours(24 * 365 * 100);

// For each rule, the longest that the configuration or a readable store of `loaded` has.
absl::StatusOr<config::Retention> RetentionInForce(const Repository& loaded);
// Puts the configuration's retention in the place of all that is recorded.
absl::Status ShortenRetention(const Repository& loaded);
// Whether a keeper with one of these keys has recorded a retention in the store.
absl::StatusOr<bool> HasRetentionOf(const Repository& backups, stores::Store& store,
                                    const ledger::Trusted& signers);

struct OtherStores {
  struct Store {
    std::string id;  // empty: not known
    config::StoreLocation where;
  };
  catalog::Time at{0};
  std::vector<Store> stores;
};
// The newest record of each writer, or why it is damaged or not trusted.
absl::StatusOr<std::vector<absl::StatusOr<OtherStores>>> ReadOtherStores(
    const Repository& backups, stores::Store& store, const ledger::Trusted& trusted);

// Below it lie the records that hold for one store alone, and so are not copied to others.
std::string OtherStoresPrefix(const std::string& cluster);

}  // namespace repository
