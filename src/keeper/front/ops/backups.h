// A cluster's backups, opened for one operation.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "ops/context.h"
#include "repository/fetch.h"
#include "repository/repository.h"

namespace ops {

enum class Purpose {
  kRead,     // objects will be fetched, so those recorded as damaged are checked again first
  kInspect,  // only the catalog is shown; a copy that its store no longer lists counts as damaged
  kPrune,    // both of the above
  kCopy,     // neither: the operation checks every copy itself
  kVerify,   // as kCopy, and also looks for logs behind delete markers
};

using Backups = repository::Repository;

// Opens stores and keys and loads the catalog. Findings and unreadable stores become warnings.
// Fails with kUnreachable if no store can be read, and with kKey.
absl::StatusOr<Backups> OpenBackups(const Context& context, Purpose purpose = Purpose::kRead);

// Adds a finding for each bucket in which delete markers hide logs of the cluster.
void FindHiddenLogs(const Context& context, Backups* backups);

// The fetcher of every operation. What it has to work around becomes warnings. When it is destroyed
// it records the damage that it came across, if this host may. The arguments outlive it.
class RecordingFetcher final : public repository::Fetcher {
 public:
  RecordingFetcher(const Context& context, const Backups& backups)
      : RecordingFetcher(context, backups, backups.readable()) {}
  // Reads only from `stores`.
  RecordingFetcher(const Context& context, const Backups& backups,
                   const std::vector<ledger::ReadableStore>& stores);
  ~RecordingFetcher();

 private:
  Messages& messages_;
  const Backups& backups_;
  const std::string verify_command_;
};

// Adds a note. A store that was put back as a whole is consistent: only this age shows that.
void TellAgeOfNewestHead(const Context& context, const Backups& backups);

// Lists the segments of roll-ups one by one: those that `name` may mean for FindObject, or all if
// it is empty. Where that fails there is a warning, and their blocks stay.
void OpenSegments(const Context& context, Backups* backups, const std::string& name = "");

// An object by its name (or its name before a rewrap), by the last 8 or more characters of its
// name, or a snapshot by its revision. Of several, the newest that was not pruned. Fails with
// kUsage.
absl::StatusOr<const catalog::Object*> FindObject(const catalog::Inventory& inventory,
                                                  const std::string& name);
// The available bundle of this name, or the newest if `name` is empty; nullptr: there is none.
const catalog::Object* FindBundle(const catalog::Inventory& inventory, const std::string& name);

}  // namespace ops
