// The backups of one cluster: its stores, the keys, and the catalog as it was last loaded. The
// layers above reach the stores only through it.
// Blocking. Const methods may be called from several threads.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "config/config.h"
#include "ledger/load.h"
#include "repository/fetch.h"
#include "repository/setup.h"
#include "stores/content.h"

namespace repository {

class KitFileCache;

struct OpenOptions {
  // Trust the signing keys embedded in the stores, except the configuration's revoked_signers.
  bool trust_any_signer = false;
  // A copy that its store no longer has counts as damaged.
  bool mark_missing = false;
  // Objects without an intact copy are read again: somebody may have put them back.
  bool recheck_damage = false;
  // See ledger::LoadOptions. For verify, copy and repair.
  bool thorough = false;
  // The state directory's logs do not fill in records that the stores lack.
  bool stores_alone = false;
  base::Duration timeout = std::chrono::minutes(2);  // of each request to a store
  const std::atomic<bool>* cancelled = nullptr;      // outlives the repository
  std::string only_store;                            // not empty: as if the cluster had no other
  std::string stored_as;  // not empty: the backups of this name, in the cluster's stores
};

class Repository {
 public:
  // Opens the stores and keys and loads the catalog. `config`, and `cluster` in it, outlive the
  // repository. Unavailable when no store can be read; PermissionDenied when the keys cannot be, or
  // no signer is trusted.
  static absl::StatusOr<Repository> Open(Environment env, const config::Config& config,
                                         const config::Cluster& cluster,
                                         const OpenOptions& options = {});

  // The same without any I/O, and so without stores, keys and catalog: for Read() and the other
  // methods up to OpenLog(), and Deadlines(). The daemon has one for each cluster.
  static Repository Of(Environment env, const config::Config& config,
                       const config::Cluster& cluster, const OpenOptions& options = {});
  // As Open(). The result shares this repository's connections.
  absl::StatusOr<Repository> Read(const OpenOptions& options = {}) const;
  // All stores of the cluster, with connections of their own.
  std::vector<OpenedStore> Connect() const;
  // One of them with the right to delete, for ledger::Remove.
  absl::StatusOr<std::shared_ptr<stores::Store>> ForDeleting(const std::string& store) const;
  // A log in the state directory, which is created where there is none.
  absl::StatusOr<std::unique_ptr<ledger::LogWriter>> OpenLog(const ledger::Place& place,
                                                             const vault::SigningKey& key) const;

  Environment env() const { return source_->env; }
  const config::Config& config() const { return source_->config; }
  const config::Cluster& cluster() const { return source_->cluster; }
  // All stores of the cluster, and those of them that could be opened.
  const std::vector<OpenedStore>& stores() const { return source_->stores; }
  const std::vector<ledger::ReadableStore>& readable() const { return source_->readable; }
  // With what the kit has endorsed, and with the keyring if a backup needs it.
  const ReaderKeys& keys() const { return source_->keys; }
  KitFileCache& kit_files() const;

  const ledger::Catalog& catalog() const { return catalog_; }
  ledger::Catalog& catalog() { return catalog_; }
  const catalog::Inventory& inventory() const { return catalog_.inventory; }
  // The stores that could not be opened, or read for the catalog, with the reasons.
  std::vector<std::pair<std::string, absl::Status>> Unreachable() const;

  // The catalog as the stores have it now.
  absl::StatusOr<ledger::Catalog> Load() const { return source_->Load(); }
  // Replaces the catalog by Load(). Invalidates pointers into the inventory.
  absl::Status Reload();

  // Replaces the blocks that are `wanted` by their segments; see ledger::OpenBlocks.
  absl::Status OpenBlocks(absl::FunctionRef<bool(const catalog::Object&)> wanted);
  // For one request to a store at a time.
  ledger::NextDeadline Deadlines() const;

  // catalog::Find over the inventory.
  absl::StatusOr<catalog::Found> FindPoint(const catalog::Target& target,
                                           std::optional<catalog::Timeline> timeline = {}) const;

  // Reads objects, trying each store. It may outlive the repository, but not the configuration.
  Fetcher NewFetcher(std::function<void(const std::string&)> warn = nullptr) const;

  // The rest signs, and fails with PermissionDenied on a host without a signing key. It does not
  // change the loaded catalog.

  // Appends to this keeper's log of a timeline; see NoteFacts.
  absl::Status Note(const catalog::Timeline& timeline, const std::vector<ledger::Fact>& facts,
                    catalog::Time not_before = catalog::Time(0)) const;
  // Stores `content` as `object` and records it, without the spool. The object's name is in the
  // folder of this keeper's writer id (ProvenWriterId). OK once one store has it.
  absl::Status Put(catalog::Object object, const stores::Content& content) const;
  // Records the damaged and missing ones among the copies that a Fetcher could not read. Does
  // nothing where this process may not write: without a signing key, or as another user than the
  // state directory's.
  absl::Status RecordDamage(const std::vector<BadCopy>& copies) const;

 private:
  struct Connections;
  struct Source {
    Environment env;
    const config::Config& config;
    const config::Cluster& cluster;
    std::shared_ptr<Connections> connections;
    OpenOptions options;
    std::vector<OpenedStore> stores;
    std::vector<ledger::ReadableStore> readable;
    ReaderKeys keys;
    std::vector<catalog::Object> kit_drills;

    absl::StatusOr<ledger::Catalog> Load() const;
  };

  explicit Repository(std::shared_ptr<const Source> source) : source_(std::move(source)) {}

  std::shared_ptr<const Source> source_;
  ledger::Catalog catalog_;
};

// Whether this process may append to the logs of the state directory. Files that root wrote beside
// a daemon of another user would be unreadable to that daemon.
bool MayRecord(Environment env, const config::Config& config);

}  // namespace repository
