#include "maintenance/collect.h"

#include <set>

#include "base/status.h"
#include "ledger/names.h"
#include "repository/notes.h"

namespace maintenance {

absl::StatusOr<uint64_t> CollectLogs(const repository::Repository& repository,
                                     const ledger::Compaction& compaction,
                                     const ledger::Catalog& known, const std::string& writer,
                                     const vault::SigningKey& key) {
  const repository::Environment env = repository.env();
  std::set<std::string> writers = {writer};
  for (const auto& [other, at] : known.last_signed) {
    if (env.clock.Wall() - at > repository.cluster().policy.adopt_after) writers.insert(other);
  }
  ASSIGN_OR_RETURN(const uint64_t deleted, ledger::Collect(compaction, known, writers));

  const std::string dir = repository::LogsDir(repository.config());
  for (const ledger::StoredLog& stored : known.stored_logs) {
    const uint64_t seq = ledger::CollectableSeq(known, stored.place);
    if (seq == 0 || stored.place.writer != writer) continue;
    if (!base::Exists(env.files, ledger::LocalLogPath(dir, stored.place))) continue;
    ASSIGN_OR_RETURN(const auto log, repository.OpenLog(stored.place, key));
    RETURN_IF_ERROR(log->Trim(seq));
  }
  return deleted;
}

}  // namespace maintenance
