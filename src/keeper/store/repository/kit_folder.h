// A keeper's keys change, and the kit in the safe does not. What links the two lies in every store
// of a cluster, below "<cluster>=setup/kit/": the kit's records, keyrings, lists of signatures, and
// the kit's drills. This reads and writes those files, which never change once they are written.
// Format: docs/keeper/formats.md. Blocking; one thread each.
#pragma once

#include <map>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/mutex.h"
#include "ledger/signed.h"
#include "repository/repository.h"

namespace repository {

// The intact files that a repository has read, by their whole names. Thread-safe.
class KitFileCache {
 public:
  std::optional<std::string> Find(const std::string& name) const;
  void Add(const std::string& name, const std::string& bytes);

 private:
  mutable base::Mutex mutex_;
  std::map<std::string, std::string> files_ ABSL_GUARDED_BY(mutex_);
};

struct KitFile {
  std::string name;            // below the folder
  std::string bytes;           // as stored
  std::string line;            // of JSON
  vault::VerifyingKey signer;  // whose signature it has; nothing says that it is trusted
};

inline constexpr std::string_view kImportsEnding = "-imported";
// The cluster whose keys sign the backups that are stored under `name`: imports have none.
std::string OwnerOfBackups(const std::string& name);
std::string KitFolderName(const std::string& cluster);

// That folder in several stores. Each is listed once, when it is first needed. A store that fails
// is left out from then on, and stores() has the reason.
class KitFolders {
 public:
  // `backups` need not be loaded.
  KitFolders(Repository backups, std::vector<OpenedStore> stores);
  explicit KitFolders(const Repository& backups) : KitFolders(backups, backups.Connect()) {}

  const Repository& backups() const { return backups_; }
  const std::vector<OpenedStore>& stores() const { return stores_; }
  void LeaveOut(const std::string& store, const absl::Status& why);
  // Of files that are damaged, and stores that hide the folder.
  std::vector<std::string> TakeWarnings() { return std::exchange(warnings_, {}); }

  // Sorted: the names with this prefix in the store of that name, or in any if it is empty.
  std::vector<std::string> Names(std::string_view prefix, const std::string& store = "");
  // Those of the files that some store has intact.
  std::vector<KitFile> Read(const std::vector<std::string>& names);
  // The same if `trusted` has signed it.
  bool IsSignedBy(const KitFile& file, const ledger::Trusted& trusted) const;

  // Signs a new file, whose name is `stem` and a random ending. OK, with that name, once one store
  // has it; each other store is a warning.
  absl::StatusOr<std::string> Write(const std::string& stem, nlohmann::json fields,
                                    const vault::SigningKey& key);
  // Brings a file to each store that lacks it.
  absl::Status PutBack(const std::string& name, const std::string& bytes);

 private:
  void ListOnce();
  std::optional<KitFile> Decode(const std::string& name, std::string bytes) const;

  const Repository backups_;
  const std::string folder_;
  std::vector<OpenedStore> stores_;
  std::optional<std::map<std::string, std::set<std::string>>> listed_;  // by store
  std::vector<std::string> warnings_;
};

}  // namespace repository
