// What the daemon does with the objects of one cluster that are stored already: merges chunks of
// its log and rolls up segments, so that a store holds few objects: its own in the history that
// lives at every pass, and more seldom those of histories that ended and of keepers that are gone.
// It also writes the manifests that are missing, and checkpoints.
// Works beside everything else and waits for nothing but the stores. One thread.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "config/config.h"
#include "depot/rollup.h"
#include "ledger/compact.h"
#include "ledger/load.h"
#include "ledger/log.h"
#include "repository/repository.h"

namespace maintenance {

class Housekeeper {
 public:
  // The log of the timeline that lives at that moment.
  using LogOf = std::function<std::shared_ptr<ledger::LogWriter>()>;
  // The own log of any timeline, which is begun where there is none.
  using OpenLog =
      std::function<absl::StatusOr<std::shared_ptr<ledger::LogWriter>>(const catalog::Timeline&)>;
  // `scratch_path` is a file for its use alone.
  // `*cancelled` ends a pass early; `pause` waits, and returns whether it was cancelled.
  Housekeeper(repository::Repository repository, std::string scratch_path, LogOf log_of,
              OpenLog open_log, const std::atomic<bool>* cancelled,
              std::function<bool(base::Duration)> pause);

  // Between two passes.
  base::Duration every() const;
  absl::Status Pass();

 private:
  absl::Status OpenStores();
  absl::Status RollUp(ledger::LogWriter& log, ledger::Catalog* known);
  absl::Status RollUpOthers(const ledger::LogWriter& log, ledger::Catalog* known);
  absl::Status WriteMissingManifests(const ledger::LogWriter& log, const ledger::Catalog& known);
  ledger::Compaction Compaction() const;
  absl::StatusOr<ledger::Catalog> LoadAll();
  absl::Status SignOldHeads(const ledger::Place& own);
  absl::Status NoteIn(const catalog::Timeline& timeline, const std::vector<ledger::Fact>& facts);
  depot::RollUpOptions Options();
  stores::Deadline Soon() const;

  const repository::Repository repository_;
  const repository::Environment env_;
  const config::Cluster& cluster_;
  const std::string scratch_path_;
  const LogOf log_of_;
  const OpenLog open_log_;
  const std::atomic<bool>& cancelled_;
  const std::function<bool(base::Duration)> pause_;
  uint64_t passes_ = 0;
  bool old_heads_signed_ = false;
  std::optional<base::Duration> others_at_;      // when others' segments were last looked at
  std::vector<depot::RollUpStore> stores_;       // once all of them were opened
  std::vector<ledger::ReadableStore> readable_;  // the same
  std::vector<ledger::ReadableStore> pruning_;   // the same, with the right to delete
  std::optional<catalog::Timeline> timeline_;    // that lived at the last pass
};

}  // namespace maintenance
