// A writer's log as it lies in the state directory: a file of hash-chained lines. For LogWriter
// (log.h), whose methods of the same names say more. Thread-safe, and safe beside other processes.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/clock.h"
#include "base/files.h"
#include "ledger/log.h"
#include "ledger/names.h"
#include "ledger/store_id.h"

namespace ledger {

// A chunk is read whole; one of this size takes a moment.
inline constexpr uint64_t kShippedChunkBytes = uint64_t{4} << 20;

class LocalLog {
 public:
  struct Lines {
    std::string bytes;
    uint64_t first_seq = 0;
    std::string last_sha256;
  };

  LocalLog(base::Files& files, base::Clock& clock, const std::string& dir, const Place& place);
  // Once, before anything else.
  absl::Status Open();

  // Reads what other processes have appended.
  absl::Status CatchUp();
  absl::Status Append(const std::vector<Fact>& facts, Time not_before);
  absl::Status Trim(uint64_t seq);
  // Records that name the store carry its id from now on.
  void SetStoreId(const std::string& store, std::string id);

  // These three require range.last <= last_seq(). Aborted where a record was trimmed.
  absl::StatusOr<Lines> Read(const SeqRange& range);
  absl::Status VisitRecords(const SeqRange& range,
                            absl::FunctionRef<absl::Status(const Record&)> visit);
  // Leaves out what was trimmed, which may be everything.
  absl::StatusOr<Lines> ReadUntrimmed(const SeqRange& range);
  absl::Status ForEachRecord(uint64_t first, absl::FunctionRef<absl::Status(const Record&)> visit);
  // The last record of a chunk that begins with `first`.
  uint64_t EndOfChunk(uint64_t first);

  // The number and the digest of the last record.
  std::pair<uint64_t, std::string> Newest();
  uint64_t last_seq();
  uint64_t trimmed_seq();
  absl::StatusOr<Beginning> beginning();
  const std::string& path() const { return path_; }

 private:
  // All with mutex_ held.
  uint64_t size() const { return EndOf(count()); }
  uint64_t count() const { return trimmed_.seq + ends_.size(); }
  // Requires trimmed_.seq <= seq <= count().
  uint64_t EndOf(uint64_t seq) const {
    return seq == trimmed_.seq ? trimmed_.bytes : ends_[seq - trimmed_.seq - 1];
  }
  absl::Status FollowTrim();
  absl::Status Refresh();
  absl::StatusOr<bool> Check(std::string_view line, bool is_last, LineDecoder& decoder) const;
  void Take(std::string_view line);
  absl::Status AppendOne(const Fact& fact, Time not_before, LineDecoder& decoder);
  absl::StatusOr<Lines> ReadLines(uint64_t first, uint64_t last);
  absl::StatusOr<Beginning> ReadBeginning();

  base::Files& files_;
  base::Clock& clock_;
  const Place place_;
  const std::string dir_;
  const std::string path_;

  std::mutex mutex_;  // of what follows
  std::unique_ptr<base::File> file_;
  absl::Status failure_;        // of a sync; final
  TrimMark trimmed_;            // seq 0: the file begins with record 1
  std::vector<uint64_t> ends_;  // where the line of each record after those ends in the file
  std::optional<Beginning> beginning_;
  StoreIds store_ids_;
  std::string last_sha256_ = std::string(kNoPrevious);
};

}  // namespace ledger
